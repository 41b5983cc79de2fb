import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import type { ReplicatedServer } from '../replicated-server.js';
import { startAll } from '../server-process.js';
import { TcpProxy } from '../tcp-proxy.js';
import { RedisServer } from './redis-server.js';

const TIMEOUT_MS = 60_000;

/** A Redis primary and its replica behind one address. After each promotion, the old primary replicates the new one. */
export class ReplicatedRedis implements ReplicatedServer {
  #isReplicating = false;

  private constructor(
    readonly proxy: TcpProxy,
    public primary: RedisServer,
    public replica: RedisServer,
  ) {}

  static async start(): Promise<ReplicatedRedis> {
    const [primary, replica] = await startAll(2, () =>
      RedisServer.start({ args: ['--repl-diskless-sync-delay', '0'] }),
    );
    const servers = new ReplicatedRedis(await TcpProxy.start(primary!.port), primary!, replica!);
    await servers.#follow();
    await servers.#catchUp();
    return servers;
  }

  get url(): string {
    return `redis://127.0.0.1:${this.proxy.port}`;
  }

  async stopReplication(): Promise<void> {
    await this.#catchUp();
    // Nothing listens on this port, so the replica keeps its data and stays read-only.
    await send(this.replica, 'REPLICAOF', '127.0.0.1', '1');
    this.#isReplicating = false;
  }

  async switchover(): Promise<void> {
    const old = this.primary;
    await send(old, 'CLIENT', 'PAUSE', String(TIMEOUT_MS), 'WRITE');
    await this.#catchUp();
    await this.#promote();
    await this.#follow();
    await send(old, 'CLIENT', 'UNPAUSE');
    await this.#catchUp();
  }

  async failover(): Promise<void> {
    await this.primary.kill();
    await this.#promote();
    await this.replica.run();
    await this.#follow();
    await this.#catchUp();
  }

  async stop(): Promise<void> {
    await Promise.all([this.proxy.stop(), this.primary.stop(), this.replica.stop()]);
  }

  async #promote(): Promise<void> {
    await send(this.replica, 'REPLICAOF', 'NO', 'ONE');
    [this.primary, this.replica] = [this.replica, this.primary];
    this.proxy.pointAt(this.primary.port);
  }

  async #follow(): Promise<void> {
    await send(this.replica, 'REPLICAOF', '127.0.0.1', String(this.primary.port));
    this.#isReplicating = true;
  }

  /** Waits until the replica has all that the primary has now, unless replication is stopped. */
  async #catchUp(): Promise<void> {
    if (!this.#isReplicating) return;
    const offset = Number((await replicationInfo(this.primary))['master_repl_offset']);
    const deadline = performance.now() + TIMEOUT_MS;
    for (;;) {
      const info = await replicationInfo(this.replica);
      if (info['master_link_status'] === 'up' && Number(info['slave_repl_offset']) >= offset) return;
      if (performance.now() > deadline) throw new Error(`The replica did not catch up: ${JSON.stringify(info)}`);
      await sleep(10);
    }
  }
}

async function replicationInfo(server: RedisServer): Promise<Record<string, string | undefined>> {
  const lines = String(await send(server, 'INFO', 'replication')).split('\r\n');
  return Object.fromEntries(lines.map((line) => line.split(':', 2) as [string, string]));
}

/** Uses a new connection each time, because tests kill and restart the servers. */
async function send(server: RedisServer, command: string, ...args: string[]): Promise<unknown> {
  const client = new Redis(server.url, { enableReadyCheck: false, disconnectTimeout: 100 });
  client.on('error', () => undefined);
  try {
    return await client.call(command, ...args);
  } finally {
    client.disconnect();
  }
}

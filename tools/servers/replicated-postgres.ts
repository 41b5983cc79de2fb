import { setTimeout as sleep } from 'node:timers/promises';
import { PostgresServer } from './postgres-server.js';
import type { ReplicatedServer } from './replicated-server.js';
import { TcpProxy } from './tcp-proxy.js';

const SETTINGS = {
  wal_keep_size: '256MB',
  wal_retrieve_retry_interval: '100ms',
};

/**
 * A PostgreSQL primary and a streaming replica behind one address. Needs PostgreSQL 13 or later.
 *
 * PostgreSQL cannot turn a running primary into a standby, so a switchover demotes it with
 * `default_transaction_read_only`. Each promotion builds a new replica, and stops the server that the previous one
 * demoted.
 */
export class ReplicatedPostgres implements ReplicatedServer {
  #primary: PostgresServer;
  #replica: PostgresServer;
  #demoted: PostgresServer | undefined;
  #isReplicating = true;

  private constructor(
    primary: PostgresServer,
    replica: PostgresServer,
    readonly proxy: TcpProxy,
  ) {
    this.#primary = primary;
    this.#replica = replica;
  }

  static async start(): Promise<ReplicatedPostgres> {
    const primary = await PostgresServer.start(SETTINGS);
    try {
      return new ReplicatedPostgres(primary, await primary.startReplica(), await TcpProxy.start(primary.port));
    } catch (error) {
      await primary.stop();
      throw error;
    }
  }

  get url(): string {
    return `postgres://postgres@127.0.0.1:${this.proxy.port}/postgres`;
  }

  get primary(): PostgresServer {
    return this.#primary;
  }

  async stopReplication(): Promise<void> {
    if (!this.#isReplicating) return;
    const [flushed] = await this.#primary.query('SELECT pg_current_wal_flush_lsn()::text AS lsn');
    await until(this.#replica, 'pg_last_wal_replay_lsn() >= $1::pg_lsn', [flushed?.['lsn']]);
    await configure(this.#replica, 'primary_conninfo', '');
    await until(this.#replica, 'NOT EXISTS (SELECT FROM pg_stat_wal_receiver)');
    this.#isReplicating = false;
  }

  async switchover(): Promise<void> {
    await configure(this.#primary, 'default_transaction_read_only', 'on');
    // Statements that began before the demotion may still commit.
    await until(
      this.#primary,
      `NOT EXISTS (SELECT FROM pg_stat_activity
        WHERE backend_xid IS NOT NULL AND state = 'active' AND wait_event_type IS DISTINCT FROM 'Lock')`,
    );
    await this.stopReplication();
    await this.#promote();
  }

  async failover(): Promise<void> {
    await this.#primary.kill();
    await this.#promote();
  }

  async stop(): Promise<void> {
    await Promise.all([this.proxy.stop(), this.#primary.stop(), this.#replica.stop(), this.#demoted?.stop()]);
  }

  async #promote(): Promise<void> {
    await this.#replica.query('SELECT pg_promote(wait => false)');
    await until(this.#replica, 'NOT pg_is_in_recovery()');
    this.proxy.pointAt(this.#replica.port);
    const retired = this.#demoted;
    this.#demoted = this.#primary;
    this.#primary = this.#replica;
    await retired?.stop();
    this.#replica = await this.#primary.startReplica();
    this.#isReplicating = true;
  }
}

/** Changes a setting of a running server, and waits until it is in effect. */
async function configure(server: PostgresServer, name: string, value: string): Promise<void> {
  await server.query(`ALTER SYSTEM SET ${name} = '${value}'`);
  await server.query('SELECT pg_reload_conf()');
  await until(server, 'current_setting($1) = $2', [name, value]);
}

async function until(server: PostgresServer, condition: string, values: unknown[] = []): Promise<void> {
  const deadline = performance.now() + 60_000;
  while ((await server.query(`SELECT ${condition} AS met`, values))[0]?.['met'] !== true) {
    if (performance.now() > deadline) throw new Error(`PostgreSQL on port ${server.port} never reached: ${condition}`);
    await sleep(20);
  }
}

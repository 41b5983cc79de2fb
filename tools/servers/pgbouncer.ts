import { writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import pg from 'pg';
import { serverFolder, serverUser } from './postgres-server.js';
import { freePort, isListening } from './ports.js';
import { ServerProcess } from './server-process.js';

export interface PgBouncerOptions {
  /** The server behind it. */
  readonly target: string;
  readonly mode: 'transaction' | 'session' | 'statement';
  /** How many connections to the server it keeps at most. */
  readonly poolSize?: number;
  /** Whether it uses its idle connections in turn, instead of the most recent one. */
  readonly roundRobin?: boolean;
  /** The password that it requires of clients. Default: none. */
  readonly password?: string;
}

/** A pgbouncer of one's own, on a free port. */
export class PgBouncer {
  private constructor(
    private readonly running: ServerProcess,
    private readonly folder: string,
    readonly url: string,
  ) {}

  static async start(options: PgBouncerOptions): Promise<PgBouncer> {
    const { target, mode, poolSize = 20, roundRobin = false, password = '' } = options;
    const { hostname, port: targetPort, username, pathname } = new URL(target);
    const folder = serverFolder('pgbouncer-test-');
    const port = await freePort();
    const users = join(folder, 'users.txt');
    writeFileSync(users, `"${username}" "${password}"\n`);
    const config = join(folder, 'pgbouncer.ini');
    writeFileSync(
      config,
      [
        '[databases]',
        `* = host=${hostname} port=${targetPort || 5432}`,
        '[pgbouncer]',
        'listen_addr = 127.0.0.1',
        `listen_port = ${port}`,
        'unix_socket_dir =',
        `auth_type = ${password ? 'scram-sha-256' : 'trust'}`,
        `auth_file = ${users}`,
        `stats_users = ${username}`,
        `pool_mode = ${mode}`,
        `default_pool_size = ${poolSize}`,
        `server_round_robin = ${Number(roundRobin)}`,
        'max_client_conn = 200',
        'ignore_startup_parameters = extra_float_digits',
      ].join('\n'),
    );
    const running = new ServerProcess('pgbouncer', [config], { ...serverUser(), cwd: folder });
    await running.until(() => isListening(port));
    const login = password ? `${username}:${password}` : username;
    return new PgBouncer(running, folder, `postgres://${login}@127.0.0.1:${port}${pathname}`);
  }

  get log(): string {
    return this.running.output;
  }

  /** Counts the clients that it holds against `max_client_conn`, including waiting ones that have gone. */
  async countClients(): Promise<number> {
    const client = new pg.Client(new URL('/pgbouncer', this.url).href);
    await client.connect();
    try {
      return (await client.query('SHOW CLIENTS')).rows.length - 1;
    } finally {
      await client.end();
    }
  }

  async stop(): Promise<void> {
    await this.running.kill();
    await rm(this.folder, { recursive: true, force: true });
  }
}

import { execFile, spawnSync } from 'node:child_process';
import { chownSync, existsSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { binary } from './binaries.mjs';
import { fillDataFolder } from './data-folder.js';
import { freePort } from './ports.js';
import { ServerProcess } from './server-process.js';
import { TestServer } from './test-server.js';

const run = promisify(execFile);
const USER = 'postgres';

/** The user to run a server as that refuses to be run by root. */
export function serverUser(): { uid?: number; gid?: number } {
  if (process.getuid?.() !== 0) return {};
  const entry = readFileSync('/etc/passwd', 'utf8')
    .split('\n')
    .map((line) => line.split(':'))
    .find(([name]) => name === USER);
  if (!entry) throw new Error(`There is no user ${USER} to run the server as`);
  return { uid: Number(entry[2]), gid: Number(entry[3]) };
}

/** A folder for a server's data that its user may write. */
export function serverFolder(prefix: string): string {
  const folder = mkdtempSync(join(tmpdir(), prefix));
  const { uid, gid } = serverUser();
  if (uid !== undefined && gid !== undefined) chownSync(folder, uid, gid);
  return folder;
}

/** A PostgreSQL of one's own, on a free port, in a temporary folder. */
export class PostgresServer extends TestServer {
  private constructor(
    port: number,
    folder: string,
    private readonly settings: Readonly<Record<string, string>>,
  ) {
    super(port, folder);
  }

  static async start(settings: Readonly<Record<string, string>> = {}): Promise<PostgresServer> {
    const folder = serverFolder('postgres-test-');
    const initdb = binary('initdb');
    const args = ['-U', USER, '--auth=trust', '--no-sync', '--encoding=UTF8', '--locale=C'];
    await fillDataFolder(folder, initdb, args, () =>
      run(initdb, ['-D', folder, ...args], { ...serverUser(), cwd: folder, timeout: 60_000 }),
    );
    const server = new PostgresServer(await freePort(), folder, settings);
    await server.run();
    return server;
  }

  /** Starts a streaming replica of this server from a base backup. */
  async startReplica(): Promise<PostgresServer> {
    const folder = serverFolder('postgres-test-');
    const options = ['-D', folder, '-d', this.url, '--write-recovery-conf', '--checkpoint=fast', '--no-sync'];
    await run(binary('pg_basebackup'), options, { ...serverUser(), cwd: folder, timeout: 60_000 });
    const replica = new PostgresServer(await freePort(), folder, this.settings);
    await replica.run();
    return replica;
  }

  /** Runs a statement on a new connection, and returns its rows. */
  async query(text: string, values: unknown[] = []): Promise<Record<string, unknown>[]> {
    const client = new pg.Client({ connectionString: this.url });
    client.on('error', () => undefined);
    await client.connect();
    try {
      return (await client.query<Record<string, unknown>>(text, values)).rows;
    } finally {
      await client.end();
    }
  }

  /** Requires a password from a role. All other roles stay trusted. */
  async requirePassword(role: string): Promise<void> {
    const file = join(this.folder, 'pg_hba.conf');
    writeFileSync(file, `host all ${role} all scram-sha-256\n${readFileSync(file, 'utf8')}`);
    await this.restart();
  }

  get url(): string {
    return `postgres://${USER}@127.0.0.1:${this.port}/postgres`;
  }

  /** Starts it again, on the same port, after {@link kill}. */
  async run(): Promise<void> {
    const settings = {
      listen_addresses: '127.0.0.1',
      unix_socket_directories: '',
      full_page_writes: 'off',
      max_connections: '300',
      shared_buffers: '32MB',
      autovacuum_naptime: '10s',
      // In the data folder. The default is in /dev/shm, where it would outlast a kill.
      dynamic_shared_memory_type: 'mmap',
      ...this.settings,
    };
    const options = Object.entries(settings).flatMap(([name, value]) => ['-c', `${name}=${value}`]);
    this.process = new ServerProcess('postgres', ['-D', this.folder, '-p', String(this.port), ...options], {
      ...serverUser(),
      cwd: this.folder,
      pidsOf: withChildren,
    });
    await this.process.until((output) => /ready to accept (read.only )?connections/.test(output));
    await this.#markSegmentForRemoval();
  }

  /**
   * Lets the kernel remove the server's System V segment when its last process ends. A server that is killed cannot do
   * that itself, and macOS allows only 32 segments.
   */
  async #markSegmentForRemoval(): Promise<void> {
    // The seventh line has the key of the segment and its ID.
    const line = readFileSync(join(this.folder, 'postmaster.pid'), 'utf8').split('\n')[6]!;
    await run('ipcrm', ['-m', line.trim().split(/\s+/)[1]!]);
  }
}

// Each session is a process group of its own, so that the group of the first reaches only that one.
function withChildren(parent: number): number[] {
  if (!existsSync('/proc')) {
    const { stdout } = spawnSync('pgrep', ['-P', String(parent)], { encoding: 'utf8' });
    return [parent, ...stdout.split('\n').filter(Boolean).map(Number)];
  }
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  return [parent, ...pids.filter((pid) => parentOf(pid) === parent).map(Number)];
}

function parentOf(pid: string): number | undefined {
  try {
    // The name, in brackets, may hold anything.
    return Number(readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').pop()?.split(' ')[1]);
  } catch {
    return undefined;
  }
}

/**
 * The server that TEST_POSTGRES_URL names, or else one of one's own. `settings` and `stop` apply only to the latter.
 */
export async function sharedPostgres(
  settings: Readonly<Record<string, string>> = {},
): Promise<{ readonly url: string; stop(): Promise<void> }> {
  const url = process.env['TEST_POSTGRES_URL'];
  if (url) return { url, stop: async () => undefined };
  const server = await PostgresServer.start(settings);
  return { url: server.url, stop: () => server.stop() };
}

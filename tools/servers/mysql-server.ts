import { execFile } from 'node:child_process';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { isAbsolute, join } from 'node:path';
import { promisify } from 'node:util';
import { binary, findMysqld, hasServer } from './binaries.mjs';
import { fillDataFolder } from './data-folder.js';
import { freePort } from './ports.js';
import { ServerProcess } from './server-process.js';
import { TestServer } from './test-server.js';

const run = promisify(execFile);

export interface MysqlServerOptions {
  /** Further arguments, such as `['--innodb-flush-log-at-trx-commit=1']`. */
  readonly args?: readonly string[];
}

// Both servers refuse to run as root unless an option allows it.
const AS_ROOT = process.getuid?.() === 0 ? ['--user=root'] : [];

/** What differs between MariaDB and MySQL. */
interface Product {
  readonly program: string;
  readonly args: readonly string[];
  /** Fills an empty data folder. `args` name it too, and `folder` is the server's temporary folder. */
  install(data: string, args: readonly string[], folder: string): Promise<void>;
}

// A log that is small from the start: the default is 96 MB to write.
const MARIADB_LOG = '--innodb-log-file-size=16M';
const MYSQL_LOG = '--innodb-redo-log-capacity=16M';

const mariadb: Product = {
  program: 'mariadbd',
  args: ['--skip-name-resolve', MARIADB_LOG],
  install(data, args) {
    const program = binary('mariadb-install-db');
    const settings = ['--auth-root-authentication-method=normal', MARIADB_LOG];
    return fillDataFolder(data, program, settings, () =>
      run(program, ['--no-defaults', ...settings, ...args], { timeout: 60_000 }),
    );
  },
};

const mysql = (program: string): Product => ({
  program,
  args: ['--mysqlx=OFF', MYSQL_LOG],
  async install(data, args, folder) {
    const settings = ['--initialize-insecure', MYSQL_LOG];
    await fillDataFolder(data, isAbsolute(program) ? program : binary(program), settings, async () => {
      const file = join(folder, 'init.sql');
      await writeFile(file, 'CREATE DATABASE test;\n');
      await run(program, ['--no-defaults', ...settings, `--init-file=${file}`, ...args], { timeout: 60_000 });
      // Each copy then generates its own server_uuid, which replication requires.
      await rm(join(data, 'auto.cnf'));
    });
  },
});

// MariaDB is the default. The Jest project `mysql8` and mysql8.spec.ts set this global.
const { PREFER_MYSQL } = globalThis as { PREFER_MYSQL?: boolean };
const mysqld = PREFER_MYSQL || !hasServer('mariadb') ? findMysqld() : undefined;
/** What the tests run on. */
export const SERVER_NAME = mysqld ? 'MySQL' : 'MariaDB';
export const onMysql = Boolean(mysqld);
const product = mysqld ? mysql(mysqld) : mariadb;

/** A MariaDB or MySQL of one's own, on a free port, in a temporary folder. */
export class MysqlServer extends TestServer {
  private constructor(
    port: number,
    folder: string,
    private readonly options: MysqlServerOptions,
  ) {
    super(port, folder);
  }

  static async start(options: MysqlServerOptions = {}): Promise<MysqlServer> {
    const folder = await mkdtemp(join(tmpdir(), 'mysql-test-'));
    const server = new MysqlServer(await freePort(), folder, options);
    try {
      await server.#install();
      await server.run();
    } catch (error) {
      await server.stop();
      throw error;
    }
    return server;
  }

  get url(): string {
    return `mysql://root@127.0.0.1:${this.port}/test`;
  }

  /** Each its own: a server that starts removes all temporary tables that it finds there, also those of others. */
  get #temporary(): string {
    return `--tmpdir=${this.folder}`;
  }

  /** Starts it again, on the same port and with the same data, after {@link kill}. */
  async run(): Promise<void> {
    this.process = new ServerProcess(product.program, [
      '--no-defaults',
      `--datadir=${join(this.folder, 'data')}`,
      this.#temporary,
      `--port=${this.port}`,
      '--bind-address=127.0.0.1',
      `--socket=${join(this.folder, 'socket')}`,
      `--pid-file=${join(this.folder, 'pid')}`,
      '--skip-log-bin',
      '--innodb-buffer-pool-size=32M',
      // What is written survives a killed server, which is all that tests do to it: nothing is flushed to the disk.
      '--innodb-flush-log-at-trx-commit=2',
      '--innodb-flush-method=nosync',
      '--performance-schema=OFF',
      ...AS_ROOT,
      ...product.args,
      ...(this.options.args ?? []),
    ]);
    await this.process.until((output) => /ready for connections/.test(output));
  }

  async #install(): Promise<void> {
    const data = join(this.folder, 'data');
    await mkdir(data);
    await product.install(data, [`--datadir=${data}`, this.#temporary, ...AS_ROOT], this.folder);
  }
}

/** The server that TEST_MYSQL_URL names, or else one of one's own. `stop` ends only the latter. */
export async function sharedMysql(): Promise<{ readonly url: string; stop(): Promise<void> }> {
  const url = process.env['TEST_MYSQL_URL'];
  if (url) return { url, stop: async () => undefined };
  const server = await MysqlServer.start();
  return { url: server.url, stop: () => server.stop() };
}

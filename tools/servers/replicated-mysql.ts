import { setTimeout as sleep } from 'node:timers/promises';
import mysql, { type Connection, type RowDataPacket } from 'mysql2/promise';
import { MysqlServer, onMysql } from './mysql-server.js';
import type { ReplicatedServer } from './replicated-server.js';
import { startAll } from './server-process.js';
import { TcpProxy } from './tcp-proxy.js';

/** `read_only` does not apply to root, so clients connect as an ordinary user. */
const USER = 'app';
const CATCH_UP_SECONDS = 60;

interface BinlogPosition {
  readonly file: string;
  readonly offset: number;
}

/** The statements that differ between the two products. */
const SQL = onMysql
  ? {
      position: 'SHOW BINARY LOG STATUS',
      waitFor: 'SOURCE_POS_WAIT',
      idempotent: '--replica-exec-mode=IDEMPOTENT',
      follow: (port: number, { file, offset }: BinlogPosition) =>
        `CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = ${port}, SOURCE_USER = 'root',
          SOURCE_CONNECT_RETRY = 1, SOURCE_RETRY_COUNT = 86400, SOURCE_LOG_FILE = '${file}', SOURCE_LOG_POS = ${offset}`,
    }
  : {
      position: 'SHOW MASTER STATUS',
      waitFor: 'MASTER_POS_WAIT',
      idempotent: '--slave-exec-mode=IDEMPOTENT',
      follow: (port: number, { file, offset }: BinlogPosition) =>
        `CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = ${port}, MASTER_USER = 'root', MASTER_USE_GTID = no,
          MASTER_CONNECT_RETRY = 1, MASTER_LOG_FILE = '${file}', MASTER_LOG_POS = ${offset}`,
    };

/**
 * Two MariaDB (or MySQL) servers with asynchronous, row-based replication of the database `test`.
 *
 * A former primary keeps its data and its connections until the next operation, which rebuilds it as the replica.
 */
export class ReplicatedMysql implements ReplicatedServer {
  #replication: 'running' | 'stopped' | 'none' = 'none';

  private constructor(
    readonly proxy: TcpProxy,
    public primary: MysqlServer,
    /** The replica, or the former primary. */
    public standby: MysqlServer,
  ) {}

  static async start(): Promise<ReplicatedMysql> {
    let serverId = 0;
    const args = ['--log-bin=binlog', '--relay-log=relay', '--binlog-format=ROW', '--sync-binlog=0', SQL.idempotent];
    const servers = await startAll(2, () => MysqlServer.start({ args: [...args, `--server-id=${++serverId}`] }));
    const [primary, standby] = servers as [MysqlServer, MysqlServer];
    const pair = new ReplicatedMysql(await TcpProxy.start(primary.port), primary, standby);
    try {
      for (const server of servers) {
        await execute(server, `CREATE USER ${USER}@'127.0.0.1'`, `GRANT ALL ON test.* TO ${USER}@'127.0.0.1'`);
      }
      await pair.#ensureReplica();
    } catch (error) {
      await pair.stop();
      throw error;
    }
    return pair;
  }

  get url(): string {
    return `mysql://${USER}@127.0.0.1:${this.proxy.port}/test`;
  }

  /** Waits until the replica has applied all writes so far. Rejects if its replication has ended with an error. */
  async catchUp(): Promise<void> {
    if (this.#replication !== 'running') return;
    const { file, offset } = await asRoot(this.primary, binlogPosition);
    await asRoot(this.standby, async (root) => {
      const [row] = await rows(root, `SELECT ${SQL.waitFor}('${file}', ${offset}, ${CATCH_UP_SECONDS}) AS events`);
      if (Number(row!['events'] ?? -1) >= 0) return;
      throw new Error(`The replica did not catch up: ${JSON.stringify(await rows(root, 'SHOW REPLICA STATUS'))}`);
    });
  }

  async stopReplication(): Promise<void> {
    await this.#ensureReplica();
    await this.catchUp();
    await execute(this.standby, 'STOP REPLICA');
    this.#replication = 'stopped';
  }

  async switchover(): Promise<void> {
    await this.#ensureReplica();
    await demote(this.primary);
    await this.catchUp();
    await this.#promote();
  }

  async failover(): Promise<void> {
    await this.#ensureReplica();
    await this.primary.kill();
    await this.#promote();
  }

  async stop(): Promise<void> {
    await Promise.all([this.proxy.stop(), this.primary.stop(), this.standby.stop()]);
  }

  /**
   * Rebuilds the standby from a copy of the primary. The copy need not be consistent: the binlog is replayed over it
   * idempotently.
   */
  async #ensureReplica(): Promise<void> {
    if (this.#replication !== 'none') return;
    if (this.standby.pid === 0) await this.standby.run();
    await asRoot(this.primary, (source) =>
      asRoot(this.standby, async (target) => {
        await killClients(target, 'CONNECTION');
        await target.query('SET GLOBAL read_only = ON');
        const position = await binlogPosition(source);
        await copyDatabase(source, target);
        await target.query(SQL.follow(this.primary.port, position));
        await target.query('START REPLICA');
      }),
    );
    this.#replication = 'running';
  }

  async #promote(): Promise<void> {
    await execute(this.standby, 'STOP REPLICA', 'RESET REPLICA ALL', 'SET GLOBAL read_only = OFF');
    [this.primary, this.standby] = [this.standby, this.primary];
    this.#replication = 'none';
    this.proxy.pointAt(this.primary.port);
  }
}

async function asRoot<T>(server: MysqlServer, work: (root: Connection) => Promise<T>): Promise<T> {
  const options = { supportBigNumbers: true, bigNumberStrings: true, dateStrings: true };
  const root = await mysql.createConnection({ uri: server.url, ...options });
  try {
    return await work(root);
  } finally {
    root.destroy();
  }
}

function execute(server: MysqlServer, ...statements: string[]): Promise<void> {
  return asRoot(server, async (root) => {
    for (const statement of statements) await root.query(statement);
  });
}

async function rows(connection: Connection, sql: string): Promise<RowDataPacket[]> {
  return (await connection.query<RowDataPacket[]>(sql))[0];
}

async function binlogPosition(root: Connection): Promise<BinlogPosition> {
  const [row] = await rows(root, SQL.position);
  return { file: String(row!['File']), offset: Number(row!['Position']) };
}

async function copyDatabase(source: Connection, target: Connection): Promise<void> {
  for (const statement of ['DROP DATABASE test', 'CREATE DATABASE test', 'USE test']) await target.query(statement);
  for (const found of await rows(source, 'SHOW TABLES')) {
    const table = mysql.escapeId(String(Object.values(found)[0]));
    const [definition] = await rows(source, `SHOW CREATE TABLE ${table}`);
    await target.query(String(definition!['Create Table']));
    const values = (await rows(source, `SELECT * FROM ${table}`)).map((row) => Object.values(row));
    if (values.length > 0) await target.query(`INSERT INTO ${table} VALUES ?`, [values]);
  }
}

/**
 * Sets `read_only`. That waits for running writes, so statements that are queued for a row lock are cancelled, as
 * failover tools do.
 */
function demote(server: MysqlServer): Promise<void> {
  return asRoot(server, async (root) => {
    const demoted = execute(server, 'SET GLOBAL read_only = ON').then(() => true);
    while (!(await Promise.race([demoted, sleep(250, false)]))) {
      await killClients(root, 'QUERY', `INFO LIKE '%FOR UPDATE' OR INFO LIKE '%used_at%'`);
    }
  });
}

async function killClients(root: Connection, what: 'CONNECTION' | 'QUERY', condition = 'TRUE'): Promise<void> {
  const sql = `SELECT ID FROM information_schema.PROCESSLIST WHERE USER = '${USER}' AND (${condition})`;
  // The session may have ended meanwhile.
  for (const { ID } of await rows(root, sql)) await root.query(`KILL ${what} ${String(ID)}`).catch(() => undefined);
}

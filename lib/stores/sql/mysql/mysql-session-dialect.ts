import type { StoreInspection } from '../../../core/contract/index.js';
import { LockOptionsError } from '../../../core/errors/index.js';
import { keyHash, readableKey } from '../../../sql/key-hash.js';
import { milliseconds, NOW, ON_PRIMARY, placeholders, text, TOKEN_ROWS } from '../../../sql/mysql-fragments.js';
import { readBigint, readNumber, readText } from '../../../sql/results.js';
import { sleep, systemClock } from '../../../utils/clock.js';
import type { SessionId, SqlPool } from '../pool/sql-connection.js';
import type { SessionQuery, SessionRequest } from '../session/session-dialect.js';
import { endedByServer, toLockError } from './mysql-errors.js';
import type { MysqlSettings } from './mysql-options.js';
import { SERVER_RUN, terminateConnection } from './mysql-pool.js';
import type { MysqlSetup } from './mysql-setup.js';

const SWEEP_LIMIT = 5_000;
const HOLDER_COLUMNS = 'id, lock_key, owner, label, connection, acquired_at';

// A killed session ends within milliseconds, unless its rollback takes long.
const MAX_TERMINATION_POLLS = 80;
const TERMINATION_POLL_MS = 5;

const VARIABLES = ['autocommit', 'wait_timeout', 'innodb_lock_wait_timeout'] as const;
type SessionVariable = (typeof VARIABLES)[number];

/** The settings of a session before the store changed them. */
export interface SavedSettings {
  readonly before: Readonly<Record<SessionVariable, number>>;
  /** The original isolation level in SQL syntax, such as `REPEATABLE READ`. */
  readonly isolation: string;
}

/** The last holder recorded for a key, and the id of its connection. */
export interface RecordedHolder {
  readonly connection: number;
  readonly hold: StoreInspection;
}

/** The base class of MySQL's `row` and `named` dialects. */
export abstract class MysqlSessionDialect {
  readonly name = 'mysql';
  // InnoDB may prefer the transactions that block the most others, and GET_LOCK() guarantees no order.
  readonly fifo = false;
  readonly restore = restoreSession;
  readonly endedByServer = endedByServer;
  readonly toLockError = toLockError;
  #holders: HolderTable | undefined;

  constructor(
    readonly setup: MysqlSetup,
    protected readonly settings: MysqlSettings,
  ) {}

  /** Configures a session for locking. */
  protected abstract configure(query: SessionQuery): Promise<SavedSettings>;
  /** Returns the holder of a key. */
  protected abstract findHolder(query: SessionQuery, key: string): Promise<RecordedHolder | undefined>;

  protected get holders(): HolderTable {
    return (this.#holders ??= new HolderTable(this.setup.names[this.settings.mode === 'row' ? 'hold' : 'named']));
  }

  /** The idle time after which the server terminates a session, in seconds. Its default is eight hours. */
  protected get idleTimeoutSeconds(): number {
    return Math.ceil(this.settings.idleTimeout / 1_000);
  }

  lockName(key: string): string {
    return keyHash(key).toString('hex');
  }

  async check(pool: SqlPool): Promise<void> {
    const { connectTimeout, mode } = this.settings;
    const connection = await pool.connect(connectTimeout);
    try {
      const { rows } = await connection.query(`SHOW STATUS LIKE 'wsrep_cluster_size'`, [], connectTimeout);
      // A server without Galera does not have this variable.
      if (rows[0] === undefined || readNumber(rows[0]['Value'], 'wsrep_cluster_size') < 2) return;
    } finally {
      connection.release();
    }
    throw new LockOptionsError(
      `mysqlStore: mode '${mode}' locks on one node only, and ${pool.address} is a node of a Galera cluster. Use mode 'table'.`,
    );
  }

  async prepare(query: SessionQuery): Promise<SavedSettings> {
    await this.holders.check(query);
    return this.configure(query);
  }

  /** Returns whether the session is executing a statement. After a lock request, this means that it is waiting. */
  async isQueued(query: SessionQuery, { id, epoch }: SessionId): Promise<boolean> {
    const { rows } = await query(
      `SELECT ${SERVER_RUN} AS epoch FROM information_schema.PROCESSLIST WHERE ID = ${id} AND COMMAND = 'Query'`,
    );
    // After a failover, the id belongs to another session.
    return rows.some((row) => readText(row['epoch'], 'epoch') === epoch);
  }

  async inspect(query: SessionQuery, key: string): Promise<StoreInspection | undefined> {
    return (await this.findHolder(query, key))?.hold;
  }

  async forceRelease(query: SessionQuery, key: string): Promise<boolean> {
    const found = await this.findHolder(query, key);
    if (found) await terminateAndWait(query, found.connection);
    return found !== undefined;
  }
}

/** The table in which holders record their identity, one row per key. The write also issues the fencing token. */
class HolderTable {
  readonly #write: string;

  /** @param name the quoted table name */
  constructor(private readonly name: string) {
    this.#write =
      `REPLACE INTO ${name} (fence, ${HOLDER_COLUMNS}) VALUES (${TOKEN_ROWS.floor}, IF(${ON_PRIMARY}, ?, NULL), '', '', '', 0, ${NOW}), ` +
      `(${TOKEN_ROWS.next}, ?, ${text('?', 1_000)}, ?, ${text('?', 255)}, CONNECTION_ID(), ${NOW})`;
  }

  /**
   * Rejects if the table is missing, the server is read-only or the session is in a transaction, which only the reply
   * to a write shows.
   */
  async check(query: SessionQuery): Promise<void> {
    await query(`DELETE FROM ${this.name} WHERE ${ON_PRIMARY} AND id = ''`);
  }

  /** Records the holder of a lock that this session has just acquired, and returns its fencing token. */
  async write(query: SessionQuery, { key, owner, label }: SessionRequest): Promise<bigint> {
    const id = keyHash(key);
    const { insertId } = await query(this.#write, [id, id, readableKey(key), owner, label]);
    if (!insertId) throw new Error('the server returned no fencing token');
    return insertId;
  }

  /** Removes committed rows that are older than a minute and meet `condition`. Returns whether there may be more. */
  async sweep(query: SessionQuery, condition: string): Promise<boolean> {
    const old = `acquired_at < ${NOW} - INTERVAL 1 MINUTE`;
    const { rows } = await query(`SELECT id FROM ${this.name} WHERE ${old} AND ${condition} LIMIT ${SWEEP_LIMIT}`);
    const ids = rows.map(({ id }) => id);
    // Checks the age again, because a key that was acquired meanwhile has a new row.
    if (ids.length > 0) await query(`DELETE FROM ${this.name} WHERE id IN (${placeholders(ids)}) AND ${old}`, ids);
    return ids.length === SWEEP_LIMIT;
  }

  async find(query: SessionQuery, key: string): Promise<RecordedHolder | undefined> {
    const { rows } = await query(
      `SELECT fence, owner, label, connection, ${milliseconds('acquired_at', NOW)} AS age
      FROM ${this.name} WHERE id = ?`,
      [keyHash(key)],
    );
    const row = rows[0];
    if (!row) return undefined;
    const { owner, label, age, fence, connection } = row;
    const hold = {
      owner: readText(owner, 'owner'),
      label: readText(label, 'label'),
      age: readNumber(age, 'age'),
      fence: readBigint(fence, 'fence'),
    };
    return { connection: readNumber(connection, 'connection'), hold };
  }
}

/** Configures a session for locking. @param settings the values of session variables, as numbers or SQL expressions */
export async function configureSession(
  query: SessionQuery,
  settings: Readonly<Partial<Record<SessionVariable, number | string>>>,
): Promise<SavedSettings> {
  const values = VARIABLES.map((name) => `@@SESSION.${name} AS ${name}`).join(', ');
  const { rows } = await query(`SELECT ${values}`);
  const before = Object.fromEntries(VARIABLES.map((name) => [name, readNumber(rows[0]?.[name], name)]));
  const isolation = await isolationOf(query);
  await query(set(settings));
  // READ COMMITTED avoids gap locks, which would block other keys when a row is missing.
  await query(isolate('READ COMMITTED'));
  return { before: before as SavedSettings['before'], isolation };
}

async function restoreSession(query: SessionQuery, { before, isolation }: SavedSettings): Promise<void> {
  await query(set(before));
  await query(isolate(isolation));
}

/** Kills a connection, and resolves when the server no longer knows its id. */
async function terminateAndWait(query: SessionQuery, connection: number): Promise<void> {
  for (let attempt = 0; attempt < MAX_TERMINATION_POLLS; attempt += 1) {
    if (!(await terminateConnection(query, connection))) return;
    await sleep(systemClock, TERMINATION_POLL_MS);
  }
  throw new Error(`the session ${connection} was killed, but is still running`);
}

// The two servers have different names for the variable.
async function isolationOf(query: SessionQuery): Promise<string> {
  const { rows } = await query(
    `SHOW SESSION VARIABLES WHERE Variable_name IN ('tx_isolation', 'transaction_isolation')`,
  );
  return readText(rows[0]?.['Value'], 'isolation').replace('-', ' ');
}

function isolate(level: string): string {
  return `SET SESSION TRANSACTION ISOLATION LEVEL ${level}`;
}

function set(values: Readonly<Partial<Record<SessionVariable, number | string>>>): string {
  return `SET ${Object.entries(values)
    .map(([name, value]) => `SESSION ${name} = ${value}`)
    .join(', ')}`;
}

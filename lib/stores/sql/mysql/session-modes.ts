import type { StoreInspection } from '../../../core/contract/index.js';
import { LockOptionsError } from '../../../core/errors/index.js';
import { keyHash } from '../../../sql/key-hash.js';
import { readNumber } from '../../../sql/read-value.js';
import type { SessionQuery } from '../session/session-dialect.js';
import type { SqlPool } from '../sql-connection.js';
import { Holds, type WrittenHold } from './holds.js';
import { endedByServer, toLockError } from './mysql-errors.js';
import type { MysqlSettings } from './mysql-options.js';
import type { MysqlSetup } from './mysql-setup.js';
import { isBusy, kill, leaveSession, type SavedSettings } from './server-session.js';

// By default, the server keeps the session of a client that vanished without disconnecting for eight hours.
const MIN_IDLE_TIMEOUT_MS = 60_000;

/** The base class of MySQL's `row` and `named` dialects. */
export abstract class SessionModes {
  readonly name = 'mysql';
  // InnoDB may prefer the transactions that block the most others, and GET_LOCK() guarantees no order.
  readonly fifo = false;
  readonly restore = leaveSession;
  readonly isQueued = isBusy;
  readonly endedByServer = endedByServer;
  readonly toLockError = toLockError;
  #holds: Holds | undefined;

  constructor(
    readonly setup: MysqlSetup,
    protected readonly settings: MysqlSettings,
  ) {}

  /** Configures a session for locking. */
  protected abstract enter(query: SessionQuery): Promise<SavedSettings>;
  /** Returns the holder of a key. */
  protected abstract find(query: SessionQuery, key: string): Promise<WrittenHold | undefined>;

  protected get holds(): Holds {
    return (this.#holds ??= new Holds(this.setup.names[this.settings.mode === 'row' ? 'hold' : 'named']));
  }

  /** The idle time after which the server terminates a session, in seconds. */
  protected get idleTimeoutSeconds(): number {
    return Math.ceil(Math.max(MIN_IDLE_TIMEOUT_MS, 6 * this.settings.keepAlive) / 1_000);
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
    await this.holds.check(query);
    return this.enter(query);
  }

  async inspect(query: SessionQuery, key: string): Promise<StoreInspection | undefined> {
    return (await this.find(query, key))?.hold;
  }

  async forceRelease(query: SessionQuery, key: string): Promise<boolean> {
    const found = await this.find(query, key);
    if (found) await kill(query, found.connection);
    return found !== undefined;
  }
}

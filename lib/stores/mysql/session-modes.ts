import type { StoreInspection } from '../../core/contract/index.js';
import { LockOptionsError } from '../../core/errors/index.js';
import { keyHash } from '../sql/key-hash.js';
import { readNumber } from '../sql/read-value.js';
import type { AskSession } from '../sql/session/session.dialect.js';
import type { SqlPool } from '../sql/sql.connection.js';
import { Holds, type WrittenHold } from './holds.js';
import { endedByServer, isMissingTable, toLockError } from './mysql.errors.js';
import type { MysqlSettings } from './mysql.options.js';
import type { MysqlSetup } from './mysql.setup.js';
import { endSession, isBusy, kill, leaveSession, type ServerSession } from './server-session.js';

// The server waits for hours, by default, for a client whose network has swallowed its farewell.
const SHORTEST_SILENCE = 60_000;

/** What `row` and `named` have in common. */
export abstract class SessionModes {
  readonly name = 'mysql';
  // InnoDB may let those through first for whom most others wait, and GET_LOCK() promises no order.
  readonly fifo = false;
  readonly restore = leaveSession;
  readonly isQueued = isBusy;
  readonly terminate = endSession;
  readonly endedByServer = endedByServer;
  readonly toLockError = toLockError;
  #holds: Holds | undefined;

  constructor(
    readonly setup: MysqlSetup,
    protected readonly settings: MysqlSettings,
  ) {}

  /** Makes a session ready to lock. */
  protected abstract enter(ask: AskSession): Promise<ServerSession>;
  /** Who holds the key. */
  protected abstract find(ask: AskSession, key: string): Promise<WrittenHold | undefined>;

  protected get holds(): Holds {
    return (this.#holds ??= new Holds(this.setup.tables[this.settings.mode === 'row' ? 'hold' : 'named']));
  }

  /** s after which the server ends a session that is silent. */
  protected get silence(): number {
    return Math.ceil(Math.max(SHORTEST_SILENCE, 6 * this.settings.keepAlive) / 1_000);
  }

  lockName(key: string): string {
    return keyHash(key).toString('hex');
  }

  async check(pool: SqlPool): Promise<void> {
    const { connectTimeout, mode } = this.settings;
    const connection = await pool.connect(connectTimeout);
    try {
      const { rows } = await connection.query(`SHOW STATUS LIKE 'wsrep_cluster_size'`, [], connectTimeout);
      // A server that knows nothing of Galera has no such variable.
      if (rows[0] === undefined || readNumber(rows[0]['Value'], 'wsrep_cluster_size') < 2) return;
    } finally {
      connection.release();
    }
    throw new LockOptionsError(
      `mysqlStore: mode '${mode}' locks on one node only, and ${pool.address} is one of a Galera cluster. Use mode 'table'.`,
    );
  }

  /** Prepares a new session, and creates the tables again if the server has lost them. */
  async prepare(ask: AskSession): Promise<ServerSession> {
    try {
      await this.holds.check(ask);
    } catch (error) {
      if (!this.settings.createTable || !isMissingTable(error)) throw error;
      for (const text of this.setup.schema) await ask(text);
    }
    return this.enter(ask);
  }

  async inspect(ask: AskSession, key: string): Promise<StoreInspection | undefined> {
    return (await this.find(ask, key))?.hold;
  }

  async forceRelease(ask: AskSession, key: string): Promise<boolean> {
    const found = await this.find(ask, key);
    if (found) await kill(ask, found.connection);
    return found !== undefined;
  }
}

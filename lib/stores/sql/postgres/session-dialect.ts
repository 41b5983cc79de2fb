import { setTimeout as sleep } from 'node:timers/promises';
import type { StoreInspection } from '../../../core/contract/index.js';
import { keyHash } from '../../../sql/key-hash.js';
import { nextToken } from '../../../sql/postgres-fragments.js';
import { readBigint, readNumber, readText } from '../../../sql/read-value.js';
import type { SessionQuery } from '../session/session-dialect.js';
import type { SessionId, SqlPool } from '../sql-connection.js';
import { refuseTransactionPooling } from './pooling.js';
import { endedByServer, toLockError } from './postgres-errors.js';
import type { PostgresSettings } from './postgres-options.js';
import { PostgresSetup } from './postgres-setup.js';
import { SESSION_START, terminateSessions } from './server-session.js';
import { readHolder, setLabel, type HolderRow } from './session-label.js';
import { applySettings, setLimits, type SavedSettings } from './session-settings.js';

const TERMINATION_POLL_MS = 10;

/** The base class of PostgreSQL's `row` and `advisory` dialects. */
export abstract class PostgresSessionDialect {
  readonly name = 'postgres';
  readonly setup: PostgresSetup;
  readonly setLabel = setLabel;
  readonly restore = applySettings;
  readonly endedByServer = endedByServer;
  readonly toLockError = toLockError;

  constructor(protected readonly settings: PostgresSettings) {
    this.setup = new PostgresSetup(settings);
  }

  /** Returns the sessions that hold the key. A shared lock can have several. */
  protected abstract holders(query: SessionQuery, key: string): Promise<readonly HolderRow[]>;

  /** Draws the token in a separate statement, because one that has waited would miss a demotion of its server. */
  protected async tokenAfterWait(query: SessionQuery): Promise<bigint> {
    const { rows } = await query(`SELECT ${nextToken(this.setup.names)} AS fence`);
    return readBigint(rows[0]?.['fence'], 'fence');
  }

  lockName(key: string): string {
    return keyHash(key).toString('hex');
  }

  check(pool: SqlPool): Promise<void> {
    return refuseTransactionPooling(pool, this.settings);
  }

  prepare(query: SessionQuery): Promise<SavedSettings> {
    return setLimits(query, this.settings.idleTimeout);
  }

  async isQueued(query: SessionQuery, { id }: SessionId): Promise<boolean> {
    const { rows } = await query('SELECT FROM pg_locks WHERE pid = $1 AND NOT granted LIMIT 1', [id]);
    return rows.length > 0;
  }

  async inspect(query: SessionQuery, key: string): Promise<StoreInspection | undefined> {
    const [first, ...others] = (await this.holders(query, key)).map(readHolder);
    return first && (others.length === 0 ? first : { ...first, holders: [first, ...others] });
  }

  async forceRelease(query: SessionQuery, key: string): Promise<boolean> {
    const { commandTimeout } = this.settings;
    const pids = (await this.holders(query, key)).map((holder) => readNumber(holder['pid'], 'pid'));
    const { rows } = await query(
      `SELECT pid::text, ${SESSION_START} AS start FROM pg_stat_activity WHERE pid = ANY($1::int[])`,
      [pids],
    );
    const sessions = rows.map(({ pid, start }) => ({ id: readNumber(pid, 'pid'), epoch: readText(start, 'start') }));
    const end = performance.now() + commandTimeout;
    while ((await terminateSessions(query, sessions)).length > 0) {
      if (performance.now() > end) {
        throw new Error(`the holder's session was terminated, but is still running after ${commandTimeout} ms`);
      }
      await sleep(TERMINATION_POLL_MS);
    }
    return sessions.length > 0;
  }
}

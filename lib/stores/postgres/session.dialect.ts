import type { StoreInspection } from '../../core/contract/index.js';
import { keyHash } from '../sql/key-hash.js';
import { readBigint, readNumber, readText } from '../sql/read-value.js';
import type { SessionQuery } from '../sql/session/session.dialect.js';
import type { SqlPool } from '../sql/sql.connection.js';
import { refuseTransactionPooling } from './pooling.js';
import { endedByServer, toLockError } from './postgres.errors.js';
import type { PostgresSettings } from './postgres.options.js';
import { PostgresSetup } from './postgres.setup.js';
import { drawToken } from './postgres.tokens.js';
import { readHolder, setLabel, type HolderRow } from './session-label.js';
import { restoreSettings, setLimits, terminateSession, waitsForLock, type SessionId } from './session-settings.js';

/** The base class of PostgreSQL's `row` and `advisory` dialects. */
export abstract class PostgresSessionDialect {
  readonly name = 'postgres';
  readonly setup: PostgresSetup;
  readonly setLabel = setLabel;
  readonly restore = restoreSettings;
  readonly isQueued = waitsForLock;
  readonly endedByServer = endedByServer;
  readonly toLockError = toLockError;

  constructor(protected readonly settings: PostgresSettings) {
    this.setup = new PostgresSetup(settings);
  }

  /** Returns the sessions that hold the key. A shared lock can have several. */
  protected abstract holders(query: SessionQuery, key: string): Promise<readonly HolderRow[]>;

  /** Draws the token in a separate statement, because one that has waited would miss a demotion of its server. */
  protected async tokenAfterWait(query: SessionQuery): Promise<bigint> {
    const { rows } = await query(`SELECT ${drawToken(this.setup.names)} AS fence`);
    return readBigint(rows[0]?.['fence'], 'fence');
  }

  lockName(key: string): string {
    return keyHash(key).toString('hex');
  }

  check(pool: SqlPool): Promise<void> {
    return refuseTransactionPooling(pool, this.settings);
  }

  prepare(query: SessionQuery): Promise<SessionId> {
    return setLimits(query, this.settings.idleTimeout);
  }

  terminate(query: SessionQuery, id: SessionId): Promise<void> {
    return terminateSession(query, id, this.settings.commandTimeout);
  }

  async inspect(query: SessionQuery, key: string): Promise<StoreInspection | undefined> {
    const [first, ...others] = (await this.holders(query, key)).map(readHolder);
    return first && (others.length === 0 ? first : { ...first, holders: [first, ...others] });
  }

  async forceRelease(query: SessionQuery, key: string): Promise<boolean> {
    let existed = false;
    for (const holder of await this.holders(query, key)) {
      const pid = readNumber(holder['pid'], 'pid');
      const { rows } = await query(
        'SELECT extract(epoch FROM backend_start)::text AS start FROM pg_stat_activity WHERE pid = $1',
        [pid],
      );
      if (rows[0] === undefined) continue;
      await this.terminate(query, { pid, start: readText(rows[0]['start'], 'start'), before: {} });
      existed = true;
    }
    return existed;
  }
}

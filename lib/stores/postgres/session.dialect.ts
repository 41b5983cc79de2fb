import type { StoreInspection } from '../../core/contract/index.js';
import { keyHash } from '../sql/key-hash.js';
import { readBigint, readNumber, readText } from '../sql/read-value.js';
import type { AskSession } from '../sql/session/session.dialect.js';
import type { SqlPool } from '../sql/sql.connection.js';
import { refuseTransactionPooling } from './pooling.js';
import { endedByServer, toLockError } from './postgres.errors.js';
import type { PostgresSettings } from './postgres.options.js';
import { PostgresSetup } from './postgres.setup.js';
import { drawToken } from './postgres.tokens.js';
import { readHolder, setLabel, type HolderRow } from './session-label.js';
import { restoreSettings, setLimits, terminateSession, waitsForLock, type SessionId } from './session-settings.js';

/** What row locks and advisory locks of PostgreSQL have in common. */
export abstract class PostgresSessionDialect {
  readonly name = 'postgres';
  readonly setup: PostgresSetup;
  readonly introduce = setLabel;
  readonly restore = restoreSettings;
  readonly isQueued = waitsForLock;
  readonly endedByServer = endedByServer;
  readonly toLockError = toLockError;

  constructor(protected readonly settings: PostgresSettings) {
    this.setup = new PostgresSetup(settings);
  }

  /** The sessions that hold the key: several where it is shared. */
  protected abstract holders(ask: AskSession, key: string): Promise<readonly HolderRow[]>;

  /** Draws the token in a statement of its own: one that has waited does not notice that its server was demoted meanwhile. */
  protected async tokenAfterWait(ask: AskSession): Promise<bigint> {
    const { rows } = await ask(`SELECT ${drawToken(this.setup.names)} AS fence`);
    return readBigint(rows[0]?.['fence'], 'fence');
  }

  lockName(key: string): string {
    return keyHash(key).toString('hex');
  }

  check(pool: SqlPool): Promise<void> {
    return refuseTransactionPooling(pool, this.settings);
  }

  prepare(ask: AskSession): Promise<SessionId> {
    return setLimits(ask, this.settings.silence);
  }

  terminate(ask: AskSession, id: SessionId): Promise<void> {
    return terminateSession(ask, id, this.settings.commandTimeout);
  }

  async inspect(ask: AskSession, key: string): Promise<StoreInspection | undefined> {
    const [first, ...others] = (await this.holders(ask, key)).map(readHolder);
    return first && (others.length === 0 ? first : { ...first, holders: [first, ...others] });
  }

  async forceRelease(ask: AskSession, key: string): Promise<boolean> {
    let existed = false;
    for (const holder of await this.holders(ask, key)) {
      const pid = readNumber(holder['pid'], 'pid');
      const { rows } = await ask(
        'SELECT extract(epoch FROM backend_start)::text AS start FROM pg_stat_activity WHERE pid = $1',
        [pid],
      );
      if (rows[0] === undefined) continue;
      await this.terminate(ask, { pid, start: readText(rows[0]['start'], 'start'), before: {} });
      existed = true;
    }
    return existed;
  }
}

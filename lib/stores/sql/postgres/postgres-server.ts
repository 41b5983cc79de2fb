import { LockOptionsError } from '../../../core/errors/index.js';
import { readNumber, readText } from '../../../sql/read-value.js';
import type { RunSql } from '../sql-connection.js';

const MIN_MAJOR_VERSION = 12;

/** @throws LockOptionsError if the server is older than the statements require */
export async function checkVersion(run: RunSql, address: string): Promise<void> {
  const { rows } = await run(
    "SELECT current_setting('server_version_num') AS number, current_setting('server_version') AS version",
    [],
  );
  if (readNumber(rows[0]?.['number'], 'number') >= MIN_MAJOR_VERSION * 10_000) return;
  throw new LockOptionsError(
    `PostgreSQL at ${address} has version ${readText(rows[0]?.['version'], 'version')}, which is not supported. ` +
      `Upgrade it to PostgreSQL ${MIN_MAJOR_VERSION} or later, or use another store.`,
  );
}

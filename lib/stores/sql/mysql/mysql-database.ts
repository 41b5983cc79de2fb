import { errorOf, LockOptionsError } from '../../../core/errors/index.js';
import { readText, unlessNull } from '../../../sql-access/results.js';
import { mysqlDdl } from '../../../sql-access/tables/mysql-ddl.js';
import type { LossySetting } from '../../common/data-loss.js';
import type { SqlDatabase } from '../sql-database.js';
import type { RunSql } from '../statement.js';
import { isConflict, setOnOwnPool, toLockError } from './mysql-errors.js';
import type { MysqlSettings } from './mysql-options.js';
import { MysqlClientPool } from './mysql-pool.js';

// Parameter markers, and whitespace that `statement()` would collapse.
const UNSAFE_NAME = /[?@]|\s\s|[^\S ]/;

const LOG_FLUSH = 'innodb_flush_log_at_trx_commit';

export function mysqlDatabase(settings: MysqlSettings): SqlDatabase & { readonly pool: MysqlClientPool } {
  const pool = new MysqlClientPool(settings);
  return {
    name: 'mysql',
    settings,
    pool,
    ddl: mysqlDdl,
    async locate(run, { callSite }) {
      // The reply shows whether the session is in a transaction, which a CREATE would commit.
      await run('DO 0', []);
      const { rows } = await run('SELECT VERSION() AS version, CURRENT_USER() AS account', []);
      requireSupportedVersion(readText(rows[0]?.['version'], 'version'), settings.address, callSite);
      const variables = await readVariables(run);
      requireSupportedSettings(variables, settings.address, callSite);
      return {
        schema: await findDatabase(run, pool.database, callSite),
        role: readText(rows[0]?.['account'], 'account'),
        lossySettings: lossySettingsOf(variables.get(LOG_FLUSH)),
      };
    },
    isConflict,
    toLockError,
  };
}

export function requireSupportedVersion(version: string, address: string, callSite: string): void {
  const [product, minMajor, minMinor] = version.includes('MariaDB')
    ? (['MariaDB', 10, 6] as const)
    : (['MySQL', 8, 0] as const);
  const [major = 0, minor = 0] = version.split('.').map((part) => Number.parseInt(part, 10));
  if (major > minMajor || (major === minMajor && minor >= minMinor)) return;
  throw new LockOptionsError(
    `${callSite}: the server at ${address} has version ${version}, which lacks SELECT … FOR UPDATE SKIP LOCKED. ` +
      `Upgrade to ${product} ${minMajor}.${minMinor} or later, or use another store.`,
  );
}

/** Unlike `@@name`, SHOW does not fail for a variable that the server lacks. */
async function readVariables(run: RunSql): Promise<ReadonlyMap<string, string>> {
  const { rows } = await run(
    `SHOW SESSION VARIABLES WHERE Variable_name IN ('log_bin', 'binlog_format', 'sql_mode', '${LOG_FLUSH}')`,
    [],
  );
  return new Map(rows.map((row) => [readText(row['Variable_name'], 'name'), readText(row['Value'], 'value')]));
}

function lossySettingsOf(logFlush: string | undefined): LossySetting[] {
  if (logFlush !== undefined && logFlush !== '0') return [];
  const setting = logFlush ? `${LOG_FLUSH} = 0` : `a hidden ${LOG_FLUSH}, which may be 0`;
  return [
    { setting, fix: 'Set it to 1, which slows every commit of the server, because each then waits for the disk' },
  ];
}

/** Refuses the settings that no statement of the start-up would reveal. */
function requireSupportedSettings(variables: ReadonlyMap<string, string>, address: string, callSite: string): void {
  // A replica would run the statement itself, and `ON_PRIMARY` fails there.
  if (variables.get('log_bin') !== 'OFF' && variables.get('binlog_format') === 'STATEMENT') {
    throw new LockOptionsError(
      `${callSite}: the server at ${address} has binlog_format = STATEMENT. The statements of the store fail on a ` +
        'read-only replica, which would stop its replication. Use another store, or set binlog_format to MIXED or ROW on every replica first, and then on this server.',
    );
  }
  if (variables.get('sql_mode')?.includes('EMPTY_STRING_IS_NULL')) {
    // In that mode, a replacement with '' would be NULL, and clear every mode.
    throw errorOf(LockOptionsError, [
      `${callSite}: the sql_mode at ${address} has EMPTY_STRING_IS_NULL, but the store writes empty strings. `,
      setOnOwnPool("sql_mode = REPLACE(@@sql_mode, 'EMPTY_STRING_IS_NULL', ',')", '.'),
    ]);
  }
}

/** Statements name the database of the tables, because connections may select different ones. */
export async function findDatabase(run: RunSql, configured: string | undefined, callSite: string): Promise<string> {
  const selected = async () => (await run('SELECT DATABASE() AS selected', [])).rows[0]?.['selected'];
  const database = configured ?? unlessNull(await selected(), 'selected', readText);
  if (database === undefined) {
    throw new LockOptionsError(
      `${callSite}: no database is selected. Add /database to the connection URL: mysql://user:password@host:3306/database, ` +
        'or set the option database of the pool.',
    );
  }
  if (!UNSAFE_NAME.test(database)) return database;
  throw new LockOptionsError(
    `${callSite}: the database is called '${database}', but its name must not contain ?, @ or consecutive spaces. Use another database.`,
  );
}

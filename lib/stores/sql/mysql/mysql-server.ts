import { LockOptionsError } from '../../../core/errors/index.js';
import { readText, unlessNull } from '../../../sql/results.js';
import { mysqlDdl } from '../../../sql/tables/mysql-ddl.js';
import type { RunSql } from '../statement.js';
import type { SqlServer } from '../sql-server.js';
import { isConflict, toLockError } from './mysql-errors.js';
import type { MysqlSettings } from './mysql-options.js';
import { MysqlClientPool } from './mysql-pool.js';

// Parameter markers, and whitespace that `statement()` would collapse.
const UNSAFE_NAME = /[?@]|\s\s|[^\S ]/;

/** Describes the server of a lock store or a record store. Its pool connects on first use. */
export function mysqlServer(settings: MysqlSettings): SqlServer & { readonly pool: MysqlClientPool } {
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
      const schema = await findDatabase(run, pool.database, callSite);
      return { schema, role: readText(rows[0]?.['account'], 'account') };
    },
    isConflict,
    toLockError,
  };
}

/**
 * @param version the result of `VERSION()`
 * @throws LockOptionsError if the server is older than MySQL 8.0 or MariaDB 10.6
 */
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

/**
 * Returns the database that contains the tables. Statements name it, because connections may select different ones.
 *
 * @param configured the database in the pool's configuration, if any
 * @throws LockOptionsError when no database is selected
 */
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

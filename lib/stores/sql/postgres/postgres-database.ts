import { errorOf, LockOptionsError, LockStoreError } from '../../../core/errors/index.js';
import { READ_ONLY, UNICODE_ENCODINGS } from '../../../sql-access/postgres-fragments.js';
import { readBoolean, readNumber, readText } from '../../../sql-access/results.js';
import { UNSAFE_SCHEMA_CHARACTERS } from '../../../sql-access/table-names.js';
import { postgresDdl } from '../../../sql-access/tables/postgres-ddl.js';
import type { TableUser } from '../../../sql-access/tables/table-errors.js';
import { section } from '../../../utils/pages.js';
import { show } from '../../../utils/show.js';
import type { LossySetting } from '../../common/data-loss.js';
import type { Location, SqlDatabase } from '../sql-database.js';
import type { RunSql } from '../statement.js';
import { escaping, type TextCodec } from '../text-codec.js';
import { hasConnectHook } from './postgres-driver.js';
import { isConflict, toLockError } from './postgres-errors.js';
import { PostgresListener } from './postgres-listener.js';
import type { PostgresSettings } from './postgres-options.js';
import { PostgresClientPool } from './postgres-pool.js';

const MIN_MAJOR_VERSION = 12;

export function postgresDatabase(settings: PostgresSettings): SqlDatabase {
  const pool = new PostgresClientPool(settings);
  return {
    name: 'postgres',
    settings,
    pool,
    listener: settings.listens ? new PostgresListener(pool, settings) : undefined,
    ddl: postgresDdl,
    locate: (run, user) => locate(run, settings, user),
    isConflict,
    toLockError,
  };
}

/**
 * Finds the schema by the `search_path`. A value that was SET on the session counts only if the application has a
 * connect hook: behind a transaction pooler, another client may have left it.
 */
async function locate(run: RunSql, settings: PostgresSettings, user: TableUser): Promise<Location> {
  const { address } = settings;
  await requireSupportedVersion(run, address);
  const { rows } = await run(schemaQuery(settings, user), []);
  const { schema: searchPathSchema, role, read_only: readOnly } = rows[0] ?? {};
  if (readOnly === 'on') throw new LockStoreError(`PostgreSQL at ${address} cannot be used: ${READ_ONLY}`);
  const schema = settings.schema ?? usableSchema(searchPathSchema, address, user.callSite);
  refuseIgnoredSchema(settings, schema, user.callSite);
  return {
    schema,
    role: readText(role, 'role'),
    lossySettings: await findLossySettings(run, schema, user.set.tables.lock),
    codec: codecFor(readText(rows[0]?.['encoding'], 'encoding')),
  };
}

/** Omits `synchronous_commit`, which the statements override. */
async function findLossySettings(run: RunSql, schema: string, table: string): Promise<LossySetting[]> {
  // With a synchronous standby, a commit does not depend on this server's disk. Neon turns fsync off for that reason.
  const { rows } = await run(
    `SELECT (current_setting('fsync') = 'off' AND current_setting('synchronous_standby_names') = '')::text AS unflushed,
      EXISTS (
        SELECT FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
        WHERE nspname = '${schema}' AND relname = '${table}' AND relpersistence = 'u'
      )::text AS unlogged`,
    [],
  );
  const name = postgresDdl.quote({ schema }, table);
  const settings = {
    unflushed: {
      setting: 'fsync = off',
      fix: 'Set it to on, which slows every commit of the server, because each then waits for the disk',
    },
    unlogged: {
      setting: `the unlogged table ${name}`,
      fix: `Run ALTER TABLE ${name} SET LOGGED, which keeps its rows, and blocks calls while it copies them`,
    },
  };
  return Object.entries(settings).flatMap(([column, lossy]) => (readBoolean(rows[0]?.[column], column) ? [lossy] : []));
}

/** The server refuses a character that the encoding of the database lacks. All of them have ASCII. */
function codecFor(encoding: string): TextCodec | undefined {
  if (UNICODE_ENCODINGS.includes(encoding)) return undefined;
  return escaping(encoding === 'LATIN1' || encoding === 'WIN1252' ? /[\x80-\x9f\u0100-\uffff]/g : /[\x80-\uffff]/g);
}

// The local set_config() lasts only for this statement, so no transaction is needed. CASE fixes the order of
// evaluation.
function schemaQuery({ source }: PostgresSettings, { set }: TableUser): string {
  const { feature, tables } = set;
  // The sequence remains when a tool such as `prisma db push` drops the tables.
  const relation = postgresDdl.quote({}, feature === 'locks' ? tables.fence : tables.lock);
  const path = hasConnectHook(source) ? 'setting' : 'reset_val';
  return `SELECT current_setting('transaction_read_only') AS read_only, current_user::text AS role,
      current_setting('server_encoding') AS encoding,
      CASE WHEN set_config('search_path', ${path}, true) IS NOT NULL THEN COALESCE(
        (SELECT nspname FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
          WHERE pg_class.oid = to_regclass('${relation}')),
        current_schema()
      )::text END AS schema
      FROM pg_settings WHERE name = 'search_path'`;
}

function usableSchema(schema: unknown, address: string, callSite: string): string {
  if (typeof schema !== 'string') {
    throw new LockOptionsError(
      `${callSite}: no schema of the search_path at ${address} exists and is accessible. ` +
        `Set the schema for the tables: ${callSite}({ schema }).`,
    );
  }
  if (!UNSAFE_SCHEMA_CHARACTERS.test(schema)) return schema;
  throw new LockOptionsError(
    `${callSite}: the search_path selects the schema ${schema}, whose name is not a ` +
      `plain identifier. Set another schema for the tables: ${callSite}({ schema }).`,
  );
}

/**
 * Refuses a URL that names another schema. Using that one would be wrong too, because running instances have their
 * locks in `found`.
 */
function refuseIgnoredSchema({ schema, namedSchema }: PostgresSettings, found: string, callSite: string): void {
  if (schema !== undefined || namedSchema === undefined || namedSchema === found) return;
  const named = show(namedSchema);
  const problem = `${callSite}: the connection names the schema ${named}, but pg ignores that, and selects '${found}'. `;
  const text =
    `Say which is meant. ${callSite}({ schema: '${found}' }) keeps the locks and records that exist, and shares them ` +
    `with every application that uses that schema. With schema: ${named}, the store has new, empty tables, and does not ` +
    `exclude instances that use the old ones. If any have run, first see ${section('Moving tables to a schema', 'guides/changing-a-running-system.md')}.`;
  throw errorOf(LockOptionsError, [problem, { kind: 'schema', text }]);
}

async function requireSupportedVersion(run: RunSql, address: string): Promise<void> {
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

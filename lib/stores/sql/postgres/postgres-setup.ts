import { LockOptionsError, LockStoreError } from '../../../core/errors/index.js';
import { READ_ONLY } from '../../../sql/postgres-fragments.js';
import { readNumber, readText } from '../../../sql/results.js';
import { UNSAFE_SCHEMA_CHARACTERS } from '../../../sql/table-names.js';
import { postgresDdl } from '../../../sql/tables/postgres-ddl.js';
import type { RunSql } from '../pool/sql-connection.js';
import { TableSetup, type Location } from '../table-setup.js';
import { hasConnectHook } from './postgres-driver.js';
import type { PostgresSettings } from './postgres-options.js';

const MIN_MAJOR_VERSION = 12;

/**
 * Finds the schema in which the tables exist, or else may be created, by the `search_path`. A value that was SET on the
 * session counts only if the application has a connect hook: behind transaction pooling it may have been left by
 * another client.
 */
export class PostgresSetup extends TableSetup<PostgresSettings> {
  constructor(settings: PostgresSettings, feature: 'locks' | 'records') {
    super('postgres', postgresDdl, settings, feature);
  }

  /**
   * @throws LockOptionsError when the server is too old or there is no such schema; LockStoreError when the
   *   server is read-only
   */
  protected async locate(run: RunSql): Promise<Location> {
    const { address } = this.settings;
    await requireSupportedVersion(run, address);
    const { rows } = await run(this.#schemaQuery(), []);
    const { schema, role, read_only: readOnly } = rows[0] ?? {};
    if (readOnly === 'on') throw new LockStoreError(`PostgreSQL at ${address} cannot be used: ${READ_ONLY}`);
    return { schema: this.settings.schema ?? this.#usable(schema), role: readText(role, 'role') };
  }

  // The local set_config() lasts only for this statement, so no transaction is needed. CASE fixes the order of
  // evaluation.
  #schemaQuery(): string {
    const { feature, tables } = this.set;
    const relation = postgresDdl.quote({}, feature === 'locks' ? tables.fence : tables.lock);
    const path = hasConnectHook(this.settings.source) ? 'setting' : 'reset_val';
    return `SELECT current_setting('transaction_read_only') AS read_only, current_user::text AS role,
      CASE WHEN set_config('search_path', ${path}, true) IS NOT NULL THEN COALESCE(
        (SELECT nspname FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
          WHERE pg_class.oid = to_regclass('${relation}')),
        current_schema()
      )::text END AS schema
      FROM pg_settings WHERE name = 'search_path'`;
  }

  #usable(schema: unknown): string {
    const { callSite } = this;
    if (typeof schema !== 'string') {
      throw new LockOptionsError(
        `${callSite}: no schema of the search_path at ${this.settings.address} exists and is accessible. ` +
          `Set the schema for the tables: ${callSite}({ schema }).`,
      );
    }
    if (!UNSAFE_SCHEMA_CHARACTERS.test(schema)) return schema;
    throw new LockOptionsError(
      `${callSite}: the search_path selects the schema ${schema}, whose name is not a ` +
        `plain identifier. Set another schema for the tables: ${callSite}({ schema }).`,
    );
  }
}

/** @throws LockOptionsError if the server is older than the statements require */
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

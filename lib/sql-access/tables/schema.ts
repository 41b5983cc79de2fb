import { readOptions, rules } from '../../core/options/index.js';
import type { SqlDialect } from '../libraries/common/client.js';
import { DEFAULT_TABLES, lockTables, schemaName } from '../table-names.js';
import type { Ddl, SchemaFeature } from './declaration.js';
import { mysqlDdl } from './mysql-ddl.js';
import { postgresDdl, schemaCreation } from './postgres-ddl.js';
import { sqliteDdl } from './sqlite-ddl.js';

/** The options of `postgresSchema()`, `mysqlSchema()` and `sqliteSchema()`. */
export interface SchemaOptions {
  /**
   * The feature whose tables are created.
   *
   * @default 'locks'
   */
  readonly feature?: SchemaFeature | undefined;
  /** The `table` option of the feature, with the same default. */
  readonly table?: string | undefined;
  /** PostgreSQL: the `schema` option of the feature. The schema is created if it is missing. */
  readonly schema?: string | undefined;
  /**
   * PostgreSQL and MySQL: an existing role that receives the privileges that the feature needs. On MySQL, `user` or
   * `user@host`. On PostgreSQL, `USAGE` on the schema is granted only if you set `schema`. To add a role, run the
   * statements again with that role.
   */
  readonly grantTo?: string | undefined;
}

const DDL: Readonly<Record<SqlDialect, Ddl>> = { postgres: postgresDdl, mysql: mysqlDdl, sqlite: sqliteDdl };

const role = rules.text('the name of a role, without quotes', /^[^"'`\\\p{Cc}]+$/u);

export function schemaStatements(dialect: SqlDialect, options: unknown, callSite = `${dialect}Schema()`): string[] {
  const ddl = DDL[dialect];
  const features: SchemaFeature[] = ['locks', 'records', 'once'];
  if (dialect !== 'sqlite') features.push('transaction');
  const given = readOptions(
    { callSite, example: "{ feature: 'records' }" },
    {
      feature: rules.withDefault('locks', rules.oneOf(...features)),
      table: rules.optional(lockTables),
      ...(dialect === 'postgres' && { schema: schemaName }),
      ...(ddl.grant && { grantTo: rules.optional(role) }),
    },
    options,
  );
  const { feature } = given;
  const { schema, grantTo } = given as SchemaOptions;
  const set = {
    dialect,
    feature,
    schema,
    tables: given.table ?? lockTables(DEFAULT_TABLES[feature], 'table', callSite),
  };
  const objects = ddl.objects(set);
  return [
    ...(schema === undefined ? [] : [schemaCreation(schema)]),
    ...ddl.create(set, objects),
    ...(grantTo === undefined ? [] : (ddl.grant?.(set, objects, grantTo) ?? [])),
  ];
}

/**
 * Returns the migration that creates the objects of a feature on PostgreSQL. It is idempotent, and several processes
 * can run it at once.
 *
 * New objects receive the default privileges, except those for the public API of Supabase, Neon or PostgREST: `anon`,
 * `authenticated`, `anonymous` and `web_anon`, and `PUBLIC` if one of these roles exists. Existing objects keep their
 * grants.
 *
 * If you write the definitions yourself, keep both `vacuum_truncate = false` settings, or `VACUUM` can cancel a backup
 * on a replica.
 *
 * @returns one statement per element, without a final semicolon
 * @throws LockOptionsError when an option is invalid
 */
export function postgresSchema(options: SchemaOptions = {}): readonly string[] {
  return schemaStatements('postgres', options);
}

/**
 * Returns the idempotent migration that creates the tables of a feature in the selected database of MySQL or MariaDB.
 *
 * @returns one statement per element, without a final semicolon
 * @throws LockOptionsError when an option is invalid
 */
export function mysqlSchema(options: Omit<SchemaOptions, 'schema'> = {}): readonly string[] {
  return schemaStatements('mysql', options);
}

/**
 * Returns the idempotent migration that creates the tables of a feature in SQLite.
 *
 * @returns one statement per element, without a final semicolon
 * @throws LockOptionsError when an option is invalid
 */
export function sqliteSchema(options: Pick<SchemaOptions, 'feature' | 'table'> = {}): readonly string[] {
  return schemaStatements('sqlite', options);
}

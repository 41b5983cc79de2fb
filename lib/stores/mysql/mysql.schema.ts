import { readOptions } from '../../core/options/index.js';
import { SCHEMA_RULES, type MysqlMode } from './mysql.options.js';
import { mysqlTables, ROLES, type MysqlTables, type TableRole } from './mysql.tables.js';

/** The options of {@link mysqlSchema}. */
export interface MysqlSchemaOptions {
  /** The store's `mode` option. @default 'table' */
  readonly mode?: MysqlMode | undefined;
  /** The store's `table` option. @default 'distributed_lock' */
  readonly table?: string | undefined;
}

/**
 * Returns the statements that create the store's tables. Run them in a migration when you set `createTable: false`.
 * They are idempotent. Run them one by one, unless the connection has `multipleStatements` enabled.
 *
 * @returns one statement per element, without semicolons
 * @throws LockOptionsError when an option is invalid
 */
export function mysqlSchema(options: MysqlSchemaOptions = {}): readonly string[] {
  const shape = { place: 'mysqlSchema()', example: "{ mode: 'table' }" };
  const { mode, table } = readOptions(shape, SCHEMA_RULES, options);
  return schemaOf(mode, mysqlTables(table));
}

/**
 * Returns the statements that create the tables of a mode.
 *
 * @param missing the tables to create; the others already exist
 */
export function schemaOf(
  mode: MysqlMode,
  tables: MysqlTables,
  missing: readonly TableRole[] = ROLES[mode],
): readonly string[] {
  const create = missing.map((role) => creation(role, tables));
  if (mode !== 'table') return create;
  return [...create, `INSERT IGNORE INTO ${tables.fence} (id) VALUES (1)`];
}

const OWNER = 'owner CHAR(32) CHARACTER SET ascii COLLATE ascii_bin NOT NULL';

function creation(role: TableRole, tables: MysqlTables): string {
  // InnoDB is explicit because the server's default engine may lack row locks. Keys are compared only by their hash.
  return `CREATE TABLE IF NOT EXISTS ${tables[role]} (
  ${definitions(role, tables).join(',\n  ')}
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4`;
}

function definitions(role: TableRole, { names }: MysqlTables): string[] {
  switch (role) {
    case 'lock':
      return [
        `id BINARY(32) NOT NULL PRIMARY KEY COMMENT 'SHA-256 of the key'`,
        `fence BIGINT UNSIGNED NOT NULL AUTO_INCREMENT COMMENT 'fencing token'`,
        `lock_key VARCHAR(1000) NOT NULL COMMENT 'the key, for people to read'`,
        OWNER,
        `label MEDIUMTEXT NOT NULL COMMENT 'of a shared lock all its holders'`,
        `acquired_at DATETIME(6) NOT NULL COMMENT 'UTC'`,
        `expires_at DATETIME(6) NOT NULL COMMENT 'UTC'`,
        'KEY (fence)',
      ];
    case 'waiter':
      return [
        'ticket BIGINT UNSIGNED NOT NULL AUTO_INCREMENT PRIMARY KEY',
        'id BINARY(32) NOT NULL',
        `${OWNER} UNIQUE`,
        'holder_limit BIGINT UNSIGNED NOT NULL DEFAULT 1',
        `expires_at DATETIME(6) NOT NULL COMMENT 'UTC'`,
        `KEY \`${names.waiterIndex}\` (id, ticket)`,
      ];
    case 'fence':
      return [
        `id TINYINT UNSIGNED NOT NULL PRIMARY KEY COMMENT 'always 1'`,
        `queued_until DATETIME(6) NOT NULL DEFAULT '1970-01-01' COMMENT 'UTC; later there are no tickets'`,
      ];
    case 'hold':
    case 'named':
      return [
        `id BINARY(32) NOT NULL PRIMARY KEY COMMENT 'SHA-256 of the key'`,
        `fence BIGINT UNSIGNED NOT NULL AUTO_INCREMENT COMMENT 'fencing token'`,
        `lock_key VARCHAR(1000) NOT NULL COMMENT 'the key, for people to read'`,
        OWNER,
        'label VARCHAR(255) NOT NULL',
        'connection BIGINT UNSIGNED NOT NULL',
        `acquired_at DATETIME(6) NOT NULL COMMENT 'UTC'`,
        'KEY (fence)',
      ];
    case 'row':
      return [
        `id BINARY(32) NOT NULL PRIMARY KEY COMMENT 'SHA-256 of the key'`,
        `lock_key VARCHAR(1000) NOT NULL COMMENT 'the key, for people to read'`,
        `created_at DATETIME(6) NOT NULL COMMENT 'UTC'`,
      ];
  }
}

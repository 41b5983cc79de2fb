import { readNumber, readText, unlessNull } from '../results.js';
import { DEFAULT_TABLES } from '../table-names.js';
import { READ_WRITE, table, tableBody, type ServerDdl, type Table, type TableSet } from './declaration.js';

// Keys are compared only by their hash.
const ID = `BINARY(32) NOT NULL PRIMARY KEY COMMENT 'SHA-256 of the key'`;
const KEY = `VARCHAR(1000) NOT NULL COMMENT 'the key, for people to read'`;
const OWNER = 'CHAR(32) CHARACTER SET ascii COLLATE ascii_bin NOT NULL';
const TIME = `DATETIME(6) NOT NULL COMMENT 'UTC'`;

function mysqlObjects({ feature, tables }: TableSet): Table[] {
  switch (feature) {
    case 'locks':
      return [
        table(
          tables.lock,
          {
            id: ID,
            fence: `BIGINT UNSIGNED NOT NULL AUTO_INCREMENT COMMENT 'fencing token'`,
            lock_key: KEY,
            owner: OWNER,
            label: 'VARCHAR(255) NOT NULL',
            holders: `MEDIUMTEXT COMMENT 'JSON, for a shared lock or permits'`,
            acquired_at: TIME,
            expires_at: TIME,
          },
          { index: 'fence' },
        ),
        table(
          tables.waiter,
          {
            ticket: 'BIGINT UNSIGNED NOT NULL AUTO_INCREMENT PRIMARY KEY',
            id: 'BINARY(32) NOT NULL',
            owner: `${OWNER} UNIQUE`,
            holder_limit: 'BIGINT UNSIGNED NOT NULL DEFAULT 1',
            expires_at: TIME,
          },
          { index: 'id, ticket' },
        ),
        table(tables.queued, {
          id: `TINYINT UNSIGNED NOT NULL PRIMARY KEY COMMENT 'always 1'`,
          queued_until: `DATETIME(6) NOT NULL DEFAULT '1970-01-01' COMMENT 'UTC, later there are no tickets'`,
        }),
      ];
    case 'records':
      return [
        table(
          tables.lock,
          {
            id: ID,
            lock_key: KEY,
            owner: 'VARCHAR(64)',
            fingerprint: 'VARCHAR(128) NOT NULL',
            response: 'LONGTEXT',
            expires_at: TIME,
          },
          { index: 'expires_at' },
        ),
      ];
    case 'transaction':
      return [
        transactionLocks(tables.lock),
        table(
          tables.fence,
          { id: 'BINARY(16) NOT NULL PRIMARY KEY', fence: 'BIGINT NOT NULL AUTO_INCREMENT' },
          { index: 'fence', privileges: ['SELECT', 'INSERT', 'DELETE'] },
        ),
      ];
    case 'once':
      return [
        table(
          tables.lock,
          {
            id: ID,
            record_key: KEY,
            result: 'LONGTEXT CHARACTER SET ascii NOT NULL',
            expires_at: TIME,
          },
          { index: 'expires_at' },
        ),
        transactionLocks(DEFAULT_TABLES.transaction),
      ];
  }
}

function transactionLocks(name: string): Table {
  return table(
    name,
    {
      key_hash: ID,
      lock_key: 'TEXT NOT NULL',
      used_at: 'TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6)',
    },
    { index: 'used_at' },
  );
}

const quoted = (name: string): string => `\`${name.replaceAll('`', '``')}\``;

function quote({ schema }: Pick<TableSet, 'schema'>, name: string): string {
  return schema === undefined ? quoted(name) : `${quoted(schema)}.${quoted(name)}`;
}

/** Sends special characters as bytes, which mean the same in every character set and SQL mode. */
function literal(text: string): string {
  return /^[\w.-]*$/.test(text) ? `'${text}'` : `X'${Buffer.from(text).toString('hex')}'`;
}

export function engineHazard(name: string, engines: readonly string[]): string | undefined {
  const other = engines.find((engine) => engine !== 'InnoDB');
  return (
    other &&
    `the engine of the table "${name}" is ${other}, but must be InnoDB: other engines do not lock rows, so two ` +
      `callers could hold one key at the same time. Run ALTER TABLE \`${name}\` ENGINE=InnoDB`
  );
}

export const mysqlDdl: ServerDdl<Table> = {
  // https://dev.mysql.com/doc/mysql-errors/8.0/en/server-error-reference.html
  faults: { 1146: 'missing', 1142: 'denied', 1143: 'denied', 1054: 'mismatch' },
  objects: mysqlObjects,
  quote,

  // InnoDB is explicit because the server's default engine may lack row locks.
  create: (set, tables) =>
    tables.map((table) => {
      const body = tableBody(table, ...(table.index ? [`KEY (${table.index})`] : []));
      return `CREATE TABLE IF NOT EXISTS ${quote(set, table.name)} ${body} ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4`;
    }),

  grant(set, tables, account) {
    const grantee = account
      .split(/@(?=[^@]*$)/)
      .map(quoted)
      .join('@');
    return tables.map(
      ({ name, privileges = READ_WRITE }) => `GRANT ${privileges.join(', ')} ON ${quote(set, name)} TO ${grantee}`,
    );
  },

  // One query per table: for an IN list, MariaDB opens every table of the database. A table without any privilege is
  // not listed.
  async find(query, { schema }, { name }) {
    const database = schema === undefined ? 'DATABASE()' : literal(schema);
    const [row] = await query(
      'SELECT COUNT(*) AS found, GROUP_CONCAT(engine) AS engines FROM information_schema.tables ' +
        `WHERE table_schema = ${database} AND table_name = '${name}'`,
    );
    if (readNumber(row?.['found'], 'found') === 0) return undefined;
    // A view has no engine, and a temporary table that hides another adds a second one.
    const engines = unlessNull(row?.['engines'], 'engines', readText)?.split(',') ?? [];
    return { hazard: engineHazard(name, engines) };
  },

  // The catalog does not show privileges that come from roles, so statements without effect test them.
  async probe(query, set, { name, columns, privileges = READ_WRITE }) {
    const table = quote(set, name);
    const names = Object.keys(columns);
    const list = names.join(', ');
    const update = privileges.includes('UPDATE') ? ` ON DUPLICATE KEY UPDATE ${names[0]} = VALUES(${names[0]})` : '';
    await query(`INSERT INTO ${table} (${list}) SELECT ${list} FROM ${table} AS present WHERE FALSE${update}`);
    // sql_safe_updates requires a condition on a key. The first column is the primary key, and no row has this value.
    await query(`DELETE FROM ${table} WHERE ${names[0]} = '0'`);
    return undefined;
  },
};

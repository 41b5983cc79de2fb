import { afterAll, expect, it } from '@jest/globals';
import callbackMysql from 'mysql2';
import mysql, { type RowDataPacket } from 'mysql2/promise';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import { mysqlRecords, mysqlSchema, mysqlStore } from '../../../../lib/stores/sql/mysql/index.js';
import { onMysql } from '../../../../tools/servers/mysql-server.js';
import { ReplicatedMysql } from '../../../../tools/servers/replicated-mysql.js';
import { cleanUps, expectOutcome, type Database, type Outcome } from '../sql/sql-settings.js';
import { cliOutput } from '../../../support/cli.js';
import { inProduction } from '../../../support/stores/in-production.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';

const pair = await ReplicatedMysql.start();
const admin = await mysql.createConnection(pair.primary.url);
afterAll(async () => {
  await admin.end();
  await pair.stop();
});

const options = { ...TIMEOUTS, connection: pair.url };
const rowsOf = async (text: string) => (await admin.query<RowDataPacket[]>(text))[0];

const database: Database = {
  store: () => mysqlStore(options),
  records: () => mysqlRecords(options),
  async connect() {
    const connection = await mysql.createConnection(pair.url);
    cleanUps.push(() => connection.end());
    return connection;
  },
  count: async (table) => (await rowsOf(`SELECT 1 FROM ${table}`)).length,
};

/** Empties the database, runs the migration of an application, and changes global variables until the test ends. */
async function configure(variables: string): Promise<void> {
  for (const row of await rowsOf('SHOW TABLES')) await admin.query(`DROP TABLE ${String(Object.values(row)[0])}`);
  for (const feature of ['transaction', 'once'] as const)
    for (const statement of mysqlSchema({ feature })) await admin.query(statement);
  await admin.query('CREATE TABLE account (id int PRIMARY KEY, balance int, fence bigint) ENGINE = InnoDB');
  await admin.query('INSERT INTO account (id) VALUES (1)');
  for (const assignment of variables.split('; ')) {
    const [name] = assignment.split(' ');
    await admin.query(`SET @former_${name} = @@GLOBAL.${name}`);
    cleanUps.push(() => admin.query(`SET GLOBAL ${name} = @former_${name}`));
    await admin.query(`SET GLOBAL ${assignment}`);
  }
}

const ISOLATION = onMysql ? 'transaction_isolation' : 'tx_isolation';

const SETTINGS: Record<string, Outcome> = {
  'innodb_flush_log_at_trx_commit = 1': {},
  'innodb_flush_log_at_trx_commit = 0': {
    warnsOf: { setting: 'innodb_flush_log_at_trx_commit = 0', fix: 'Set it to 1' },
  },
  'sql_safe_updates = ON': {},
  'sql_safe_updates = ON; sql_select_limit = 1000; max_join_size = 1000000': {},
  "binlog_format = 'MIXED'; sql_safe_updates = ON": {},
  "binlog_format = 'STATEMENT'": { refused: /has binlog_format = STATEMENT.* MIXED or ROW on every replica first/ },
  "binlog_row_image = 'MINIMAL'": {},
  'autocommit = OFF': { refused: /has autocommit off/ },
  'read_only = ON': { refused: /read-only/, inTransaction: /read-only/ },
  [`${ISOLATION} = 'READ-COMMITTED'; binlog_format = 'MIXED'`]: {},
  [`${ISOLATION} = 'SERIALIZABLE'`]: {},
  "sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES,NO_AUTO_VALUE_ON_ZERO'": {},
  "sql_mode = 'TRADITIONAL,ONLY_FULL_GROUP_BY,NO_UNSIGNED_SUBTRACTION,PAD_CHAR_TO_FULL_LENGTH'": {},
  'auto_increment_increment = 10; auto_increment_offset = 3; sql_auto_is_null = ON': {},
  "default_storage_engine = 'MyISAM'; time_zone = '+05:30'": {},
  // `fencedRow()` sends its values as the application does, in a prepared statement.
  'max_prepared_stmt_count = 0': { inTransaction: /max_prepared_stmt_count/ },
  ...(onMysql
    ? { 'sql_require_primary_key = ON; max_execution_time = 5000': {} }
    : {
        "sql_mode = 'ORACLE'": {},
        "sql_mode = 'STRICT_ALL_TABLES,SIMULTANEOUS_ASSIGNMENT'": {},
        "sql_mode = 'STRICT_ALL_TABLES,EMPTY_STRING_IS_NULL'": { refused: /has EMPTY_STRING_IS_NULL/ },
        'innodb_snapshot_isolation = ON; max_statement_time = 5': {},
      }),
};

it.each(Object.entries(SETTINGS))('works, or is refused by name, with %s', async (variables, outcome) => {
  await configure(variables);

  await expectOutcome(database, outcome);

  await pair.catchUp();
});

it.each([mysqlStore, mysqlRecords])('%p refuses a delayed flush of the log, unless it is accepted', async (create) => {
  await configure('innodb_flush_log_at_trx_commit = 0');
  inProduction(cleanUps);
  const [refusing, accepting] = [create(options), create({ ...options, allowDataLoss: true })];
  cleanUps.push(() => Promise.all([refusing.close(), accepting.close()]));

  await expect(refusing.open()).rejects.toMatchObject({
    code: LockErrorCode.Options,
    message: expect.stringMatching(/has innodb_flush_log_at_trx_commit = 0.*Set it to 1.*allowDataLoss/),
  });
  await accepting.open();
});

it.each([
  ['innodb_flush_log_at_trx_commit', '0', /has a hidden innodb_flush_log_at_trx_commit.*allowDataLoss/],
  ['log_bin', undefined, /has binlog_format = STATEMENT/],
])('takes a hidden %s for unknown', async (variable, value, refusal) => {
  await configure(value ? `${variable} = ${value}` : "binlog_format = 'STATEMENT'");
  inProduction(cleanUps);
  const url = new URL(pair.url);
  const { port, hostname } = url;
  // The server is asked for a variable that it lacks.
  const proxy = createServer((client) => {
    const upstream = connect(Number(port), hostname).on('error', () => client.destroy());
    upstream
      .pipe(client)
      .on('close', () => upstream.destroy())
      .on('error', () => undefined);
    client.setEncoding('latin1').on('data', (data: string) => {
      upstream.write(data.replace(`'${variable}'`, `'_${variable.slice(1)}'`), 'latin1');
    });
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  url.port = String((proxy.address() as AddressInfo).port);
  const store = mysqlStore({ ...options, connection: url.href });
  cleanUps.push(() => store.close().finally(() => proxy.close()));

  await expect(store.open()).rejects.toThrow(refusal);
});

it('refuses statement-based logging before it has created a table, and does not retry', async () => {
  await configure("binlog_format = 'STATEMENT'");
  const store = database.store();
  cleanUps.push(() => store.close());

  await expect(store.open()).rejects.toMatchObject({ code: LockErrorCode.Options });

  expect(await rowsOf("SHOW TABLES LIKE 'distributed_lock'")).toEqual([]);
});

it('the command line advises no pool, which it cannot take', async () => {
  await configure('autocommit = OFF');
  for (const statement of mysqlSchema()) await admin.query(statement);

  await expect(cliOutput('list', '--url', pair.url)).rejects.toThrow(
    /autocommit off\. This tool takes no client or pool/,
  );
});

// MySQL needs no override of this setting.
if (!onMysql) {
  it.each([
    ['a renewal', mysqlStore, /UPDATE \(SELECT/],
    ['a sweep of the locks', mysqlStore, /DELETE \S+lock` FROM/],
    ['a sweep of the tickets', mysqlStore, /DELETE \S+waiter` FROM/],
    ['a sweep of the records', mysqlRecords, /DELETE \S+record` FROM/],
  ])('fails the start-up if the server would refuse %s', async (_, create, statement) => {
    await configure('sql_safe_updates = ON');
    // Strips the comments of that statement, as a proxy may.
    const pool = callbackMysql.createPool(pair.url).on('connection', (connection) => {
      const query = connection.query.bind(connection) as (query: { sql: string }, done: unknown) => unknown;
      Object.assign(connection, {
        query: ({ sql, ...rest }: { sql: string }, done: unknown) =>
          query({ ...rest, sql: statement.test(sql) ? sql.replace(/\/\*.*?\*\//, '') : sql }, done),
      });
    });
    const store = create({ ...TIMEOUTS, pool });
    cleanUps.push(() => store.close());

    await expect(store.open()).rejects.toMatchObject({
      retryable: false,
      message: expect.stringContaining('safe update mode'),
    });
  });
}

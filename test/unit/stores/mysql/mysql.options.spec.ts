import { inspect } from 'node:util';
import { afterEach, describe, expect, it } from '@jest/globals';
import callbackMysql from 'mysql2';
import mysql from 'mysql2/promise';
import { mysqlSchema, mysqlStore, type MysqlStoreOptions } from '../../../../lib/stores/sql/mysql/index.js';
import { readMysqlOptions } from '../../../../lib/stores/sql/mysql/mysql-options.js';
import { addressOf } from '../../../../lib/stores/sql/sql-options.js';
import { failureOf } from '../../../support/failure.js';

const connection = 'mysql://user:hunter2@localhost/app';

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0)) await end();
});

function problem(options: object): string {
  try {
    mysqlStore(options as MysqlStoreOptions);
  } catch (error) {
    expect(error).toMatchObject({ code: 'LOCK_OPTIONS' });
    return (error as Error).message;
  }
  return '';
}

const nothing = (): void => undefined;

describe('mysqlStore()', () => {
  it.each([
    [{}, 'neither pool nor connection'],
    [{ connection, pool: {} }, 'both pool and connection'],
    [{ connection, tabel: 'x' }, 'mysqlStore: there is no option "tabel". Valid options: pool,'],
    [{ host: 'localhost', user: 'app' }, 'Did you mean "connection"?'],
    [{ connection, table: 'a`b' }, 'table'],
    [{ connection, createTable: 'no' }, 'createTable'],
    [{ connection, pollInterval: '0ms' }, 'pollInterval'],
    [{ connection, maxConnections: 0 }, 'maxConnections'],
    [{ connection: { connectionLimit: 4 }, maxConnections: 5 }, 'maxConnections and connection.connectionLimit'],
    [{ pool: { query: nothing } }, 'without a method getConnection(), but must be a pool of mysql2'],
    [
      { pool: { getConnection: nothing, query: nothing, end: nothing } },
      'without a method execute(), but must be a pool of mysql2',
    ],
    [{ pool: 'mysql://user:hunter2@localhost' }, 'pool is a string, but must be a pool of mysql2'],
    [{ connection: 'postgres://user:hunter2@localhost/app' }, "must begin with 'mysql://'"],
    [{ connection: 'user:hunter2@localhost' }, "must begin with 'mysql://'"],
  ])('refuses %j', (options, message) => {
    expect(problem(options)).toContain(message);
    expect(problem(options)).not.toContain('hunter2');
  });

  it('shows neither the password nor a key if mysql2 refuses the settings', async () => {
    // mysql2 takes a string for the name of a profile, and quotes it in its error.
    const store = mysqlStore({ connection: { uri: connection, ssl: 'key hunter2' } });
    ends.push(() => store.close());
    const error = inspect(await failureOf(store.open()), { depth: 20 });
    expect(error).toContain('mysql2 refuses the connection');
    expect(error).not.toContain('hunter2');
  });

  it.each([
    ['ssl=hunter2', /Unknown SSL profile '…'.*\?ssl-mode=VERIFY_IDENTITY/],
    ['charset=hunter2', /Unknown charset '…'\.$/],
  ])('names the mistake if mysql2 refuses ?%s', async (parameter, message) => {
    const store = mysqlStore({ connection: `mysql://app:hunter2@db/shop?${parameter}` });
    ends.push(() => store.close());
    const error = await failureOf(store.open());
    expect(error.message).toMatch(message);
    expect(inspect(error, { depth: 20 })).not.toContain('hunter2');
  });

  it.each([
    { connection },
    { connection: new URL(connection) },
    { connection: 'mariadb://localhost/app' },
    { connection: { host: 'localhost', user: 'user', password: 'hunter2' }, table: 'locks', maxConnections: 3 },
    { connection, pollInterval: undefined },
  ])('accepts %j without connecting', (options) => {
    expect(problem(options)).toBe('');
  });
});

describe('the pool option', () => {
  const made = <T extends { end(): unknown }>(client: T): T => {
    ends.push(() => client.end());
    return client;
  };
  const pool = (connectionLimit: number) => made(mysql.createPool({ host: 'localhost', connectionLimit }));

  it("does not determine the size of the store's pool", () => {
    const limit = (options: MysqlStoreOptions) =>
      readMysqlOptions({ pool: pool(1), ...options }).source.config.connectionLimit;
    expect([limit({}), limit({ maxConnections: 3 })]).toEqual([5, 3]);
  });

  it('rejects a wrapper that hides its settings', () => {
    const wrapper = { getConnection: nothing, query: nothing, execute: nothing, end: nothing };
    expect(problem({ pool: wrapper })).toContain('pass the pool inside it, or connection');
  });

  it('rejects a single connection', () => {
    const connection = callbackMysql.createConnection({ host: '127.0.0.1', port: 1 });
    connection.on('error', () => undefined);
    for (const single of [connection, connection.promise()]) {
      expect(problem({ pool: single })).toContain('pool is a single connection, but must be a pool of mysql2');
    }
    connection.destroy();
  });
});

describe('the server address', () => {
  it.each([
    [{ uri: connection }, 'localhost:3306/app'],
    [{ uri: 'mysql://user:hunter2@db:3307' }, 'db:3307'],
    [{ host: 'db', port: 3307, database: 'app', password: 'hunter2' }, 'db:3307/app'],
    [{ socketPath: '/run/mysqld/mysqld.sock', database: 'app' }, '/run/mysqld/mysqld.sock/app'],
    [{ uri: `${connection}?socketPath=/run/mysqld.sock` }, '/run/mysqld.sock/app'],
    [undefined, 'localhost:3306'],
  ])('%j is %s', (settings, address) => {
    expect(addressOf(settings, { port: 3306 })).toBe(address);
  });
});

describe('mysqlSchema()', () => {
  it('returns the statements for a table name', () => {
    const create = (name: string) =>
      expect.stringMatching(new RegExp(`^CREATE TABLE IF NOT EXISTS \`${name}\` .*[^;]$`, 's'));
    expect(mysqlSchema()).toContainEqual(create('distributed_lock_waiter'));
    expect(mysqlSchema({ table: 'locks' })).toEqual(['locks', 'locks_waiter', 'locks_queued'].map(create));
    expect(() => mysqlSchema({ table: 'no good' })).toThrow('table');
  });
});

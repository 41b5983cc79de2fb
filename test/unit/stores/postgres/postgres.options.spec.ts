import { expect, test } from '@jest/globals';
import pg from 'pg';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import { postgresSchema, postgresStore, type PostgresStoreOptions } from '../../../../lib/stores/sql/postgres/index.js';
import { toLockError } from '../../../../lib/stores/sql/postgres/postgres-errors.js';
import { readPostgresOptions } from '../../../../lib/stores/sql/postgres/postgres-options.js';

const connection = 'postgres://app:s3cret@db.example:5433/shop';
const pool = (max?: number) => new pg.Pool({ host: 'db.example', max });

const wrong: [what: string, options: unknown, says: RegExp][] = [
  ['no options', undefined, /undefined/],
  ['neither a pool nor a connection', {}, /neither pool nor connection/],
  ['both', { pool: pool(), connection }, /both pool and connection/],
  ['an option that is not known', { connection, polInterval: 1 }, /"polInterval".*pollInterval/],
  ['the address by another name', { url: connection }, /no option "url".*Did you mean "connection"\?/],
  ['a pool in place of the options', new pg.Pool(), /options are an object \(\w+\), but must be .* or \{ pool \}/],
  ['a pool without connect()', { pool: { on: () => undefined } }, /without a method connect/],
  ['a client for a pool', { pool: new pg.Client() }, /a single client/],
  ['a wrapper for a pool', { pool: { connect: () => undefined } }, /a wrapper .*pass the pool inside it/],
  [
    'a pool without its undocumented members',
    { pool: Object.assign(pool(), { Client: undefined }) },
    /tested with pg 8/,
  ],
  ['another protocol', { connection: 'mysql://app:s3cret@db' }, /must begin with 'postgres:\/\/'/],
  ['a table that is no identifier', { connection, table: 'a"; DROP TABLE b' }, /table is/],
  ['a table whose companions would be cut off', { connection, table: 't'.repeat(49) }, /48 characters/],
  ['a schema that is no identifier', { connection, schema: 'a.b' }, /schema is 'a.b'/],
  ['a duration that is none', { connection, keepAlive: 'soon' }, /keepAlive is 'soon'/],
  ['no time at all', { connection, commandTimeout: 0 }, /commandTimeout is 0/],
  ['no connections', { connection, maxConnections: 0 }, /maxConnections is 0/],
  ['two sizes for one pool', { connection: { max: 4 }, maxConnections: 3 }, /maxConnections and connection.max/],
  ['a switch that is none', { connection, createTable: 'no' }, /createTable is 'no'/],
];

test.each(wrong)('refuses %s', (_, options, says) => {
  let error: Error | undefined;
  try {
    postgresStore(options as PostgresStoreOptions);
  } catch (thrown) {
    error = thrown as Error;
  }
  expect(error).toMatchObject({ code: LockErrorCode.Options });
  expect(error?.message).toMatch(says);
  expect(JSON.stringify([error?.message, error?.cause])).not.toContain('s3cret');
});

test('accepts a pool, a URL, an URL object and options of pg', () => {
  for (const options of [{ pool: pool(10) }, { connection }, { connection: new URL(connection) }, { connection: {} }]) {
    expect(postgresStore(options).name).toBe('postgres');
  }
});

test("the size of the store's pool does not depend on the application's pool", () => {
  const max = (options: PostgresStoreOptions) =>
    readPostgresOptions({ pool: pool(1), ...options }).source.config['max'];
  expect([max({}), max({ maxConnections: 3 })]).toEqual([5, 3]);
});

test('the max in connection sets the size of the pool', () => {
  expect(readPostgresOptions({ connection }).poolSize).toBe(10);
  expect(readPostgresOptions({ connection: { max: 4 } }).poolSize).toBe(4);
  expect(readPostgresOptions({ connection: { max: 1 } }).listens).toBe(false);
  expect(readPostgresOptions({ connection }).listens).toBe(true);
});

test('postgresSchema() uses the given names', () => {
  expect(postgresSchema({ table: 'mine', schema: 'app' }).join()).toMatch(/"app"\."mine_waiter"/);
  expect(() => postgresSchema({ table: '1' })).toThrow(/plain identifier/);
});

test.each([
  ['28P01', false, /login was refused/],
  ['42501', false, /lacks a permission/],
  ['42P01', false, /does not exist/],
  ['40P01', true, /deadlock/],
  ['55P03', true, /lock timeout/],
  ['25006', true, /this server is read-only, connect to the primary/],
  ['57P01', true, /deadlock|terminat|lock timeout/],
])('an error of class %s is a LockStoreError that says whether a retry can help', (code, retryable, says) => {
  const cause = Object.assign(new Error('deadlock detected, terminated, or lock timeout'), { code });
  const error = toLockError(cause, 'db:5432/shop');
  expect(error).toMatchObject({ code: LockErrorCode.Store, retryable, cause });
  expect(error.message).toMatch(says);
});

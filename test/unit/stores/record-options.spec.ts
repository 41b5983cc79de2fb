import { expect, it } from '@jest/globals';
import { readRecordOptions } from '../../../lib/stores/common/records.js';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteRecords } from '../../../lib/stores/sql/sqlite/index.js';

it.each<[string, (options: never) => unknown, object]>([
  ['reservationTtl', redisRecords, { url: 'redis://localhost', reservationTtl: '1s' }],
  ['keepAlive', postgresRecords, { connection: 'postgres://localhost/app', keepAlive: '10s' }],
  ['pollInterval', mysqlRecords, { connection: 'mysql://localhost/app', pollInterval: 50 }],
  ['pollInterval', sqliteRecords, { filename: 'records.db', pollInterval: 50 }],
])('a record store refuses %s, an option of its lock store', (name, create, options) => {
  expect(() => create(options as never)).toThrow(`${name} is an option of the lock store`);
});

it('an option that is undefined gets the default of records, not that of locks', () => {
  const given: { table?: string | undefined } = { table: undefined };
  expect(readRecordOptions((options) => options, given, 'test', { table: 'records' })).toEqual({ table: 'records' });
});

it.each([redisRecords, postgresRecords, mysqlRecords, sqliteRecords])(
  '%p refuses a string as its options',
  (create) => {
    expect(() => create('address' as never)).toThrow('the options are a string, but must be an object');
  },
);

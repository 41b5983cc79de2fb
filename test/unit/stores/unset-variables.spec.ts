// The clients take an unset host for localhost, where each instance could find a server of its own.
import { describe, expect, it } from '@jest/globals';
import { createPool } from 'mysql2';
import pg from 'pg';
import { DataSource } from 'typeorm';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { mongodbRecords, mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { sqliteRecords, sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { readMysqlOptions } from '../../../lib/stores/sql/mysql/mysql-options.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { readPostgresOptions } from '../../../lib/stores/sql/postgres/postgres-options.js';

const refusal = (text: string) =>
  expect.objectContaining({ code: 'LOCK_OPTIONS', message: expect.stringContaining(text) });

describe.each<[string, (settings: object) => unknown]>([
  ['redisStore: options', (options) => redisStore({ options })],
  ['redisRecords: options', (options) => redisRecords({ options })],
  ['postgresStore: connection', (connection) => postgresStore({ connection })],
  ['postgresRecords: connection', (connection) => postgresRecords({ connection })],
  ['mysqlStore: connection', (connection) => mysqlStore({ connection })],
  ['mysqlRecords: connection', (connection) => mysqlRecords({ connection })],
])('%s', (place, create) => {
  it.each([undefined, null, '', ' '])('refuses the host %j', (host) => {
    expect(() => create({ host, port: 1234, password: 'secret' })).toThrow(refusal(`${place}.host is `));
  });

  it.each([undefined, null, '', NaN, 0, 65_536, 'tcp://10.0.0.1:6379'])('refuses the port %p', (port) => {
    expect(() => create({ host: 'db', port })).toThrow(refusal(`${place}.port is `));
  });

  it('refuses a URL as the host, without showing it', () => {
    const url = () => create({ host: 'redis://app:secret@db' });
    expect(url).toThrow(refusal(`${place}.host is a URL`));
    expect(url).not.toThrow('secret');
  });

  it.each([{ host: 'db' }, { host: '::1', port: 1234 }, { host: 'db', port: '1234', password: undefined }])(
    'accepts %j',
    (settings) => expect(() => create(settings)).not.toThrow(),
  );
});

describe.each([undefined, ''])('the address %j is refused', (unset) => {
  const value = unset as string;
  it.each<[string, () => unknown]>([
    ['url', () => redisStore({ url: value, options: { tls: {} } })],
    ['url', () => redisRecords({ url: `redis://${unset ?? ''}` })],
    ['urls[0]', () => redlockStore({ urls: [value] })],
    ['connection.connectionString', () => postgresStore({ connection: { connectionString: value, ssl: true } })],
    ['connection.uri', () => mysqlStore({ connection: { uri: value } })],
    ['connection.url', () => postgresStore({ connection: { url: value } })],
    ['connection.database', () => postgresStore({ connection: { host: 'db', database: value } })],
    ['url', () => mongodbStore({ url: value, database: 'shop' })],
    ['hosts', () => etcdStore({ hosts: [value] })],
    ['connectionString', () => zookeeperStore({ connectionString: value })],
  ])('as %s', (name, create) => expect(create).toThrow(refusal(name)));
});

it.each([
  ['url', 'connectionString', postgresStore],
  ['uri', 'connectionString', postgresRecords],
  ['url', 'uri', mysqlStore],
  ['connectionString', 'uri', mysqlRecords],
])('connection.%s is refused by a driver that reads only %s', (ignored, read, create) => {
  const message = `would ignore connection.${ignored}. Pass the URL as connection, or as connection.${read}`;
  expect(() => create({ connection: { [ignored]: 'postgres://db/shop' } })).toThrow(refusal(message));
});

it.each([
  ['a pool of pg', () => new pg.Pool({ host: 'db' }), [postgresStore, postgresRecords]],
  ['a DataSource', () => new DataSource({ type: 'postgres', host: 'db' }), [postgresStore, postgresRecords]],
  ['a pool of mysql2', () => createPool({ host: 'db' }), [mysqlStore, mysqlRecords]],
  ['a promise pool of mysql2', () => createPool({ host: 'db' }).promise(), [mysqlStore, mysqlRecords]],
])('%s is refused as connection, where the driver would find no address in it', (_, client, factories) => {
  for (const create of factories) expect(() => create({ connection: client() })).toThrow(refusal('as the option pool'));
});

it('SQL options may be an instance of a class', () => {
  class Config {
    readonly host = 'db';
    readonly database = 'shop';
    readonly password = (): string => 'secret';
  }
  expect(() => postgresStore({ connection: new Config() })).not.toThrow();
});

it.each([postgresStore, mysqlRecords])('an SQL address that a class has as a getter is refused', (create) => {
  class Config {
    get host() {
      return 'db';
    }
  }
  expect(() => create({ connection: new Config() })).toThrow(refusal('would ignore connection.host'));
});

it('the longest connectTimeout does not overflow the timer of a driver', () => {
  const options = { connection: { host: 'db' }, connectTimeout: 2 ** 31 - 1 };

  expect(readPostgresOptions(options).source.config).toMatchObject({ connectionTimeoutMillis: 2 ** 31 - 1 });
  expect(readMysqlOptions(options).source.config).toMatchObject({ connectTimeout: 2 ** 31 - 1 });
});

it('SQL options need only one of their addresses, and pg may read its own variables', () => {
  postgresStore({ connection: { connectionString: 'postgres://db/shop', host: undefined, port: NaN } });
  postgresStore({ connection: { connectionString: undefined, host: 'db' } });
  mysqlStore({ connection: { socketPath: '/run/mysqld.sock', host: undefined } });
  expect(postgresStore({ connection: {} }).name).toBe('postgres');
});

it.each([
  [{ socket: { host: 'cache' } }, '{ options: { host, port, password } }'],
  [{ host: 'cache', socket: { tls: true } }, 'options.socket does not mean the same'],
  [{ host: 'cache', database: 2 }, 'options.database does not mean the same'],
  [{ host: 'cache', db: NaN }, 'options.db is NaN'],
])('the Redis options %j are refused, because a client would ignore a part of the address', (options, message) => {
  expect(() => redisStore({ options })).toThrow(refusal(message));
});

it.each<[string, (options: object) => unknown]>([
  ['client', redisStore],
  ['client', redisRecords],
  ['clients', redlockStore],
  ['redlock', redlockStore],
  ['pool', postgresStore],
  ['pool', postgresRecords],
  ['pool', mysqlStore],
  ['pool', mysqlRecords],
  ['database', sqliteStore],
  ['database', sqliteRecords],
  ['client', etcdStore],
  ['client', zookeeperStore],
])('an undefined %s of %p is named, with the likely reason', (name, create) => {
  const message = `${name} is undefined. The options are read before any onModuleInit()`;
  expect(() => create({ [name]: undefined })).toThrow(refusal(message));
});

it('an undefined client of one Redlock node is named, with the likely reason', () => {
  const clients = [undefined as never];
  expect(() => redlockStore({ clients })).toThrow(refusal('clients[0] is undefined. The options are read before'));
});

it.each<[string, (options: object) => unknown]>([
  ['url', redisRecords],
  ['urls', redlockStore],
  ['connection', postgresStore],
  ['filename', sqliteStore],
  ['url', mongodbRecords as (options: object) => unknown],
  ['hosts', etcdStore],
  ['connectionString', zookeeperStore],
])('an undefined %s of %p is named, with the likely reason', (name, create) => {
  expect(() => create({ [name]: undefined })).toThrow(refusal(`${name} is undefined. Check the variable`));
});

describe.each([
  ['postgres', 'connectionString', postgresStore],
  ['mysql', 'uri', mysqlRecords],
])('a URL in the options of %s', (scheme, name, create) => {
  const url = `${scheme}://app:hunter2@db:1234/shop`;

  it.each([
    [{ [name]: 'app:hunter2@db/shop' }, `connection.${name} must begin with`],
    [{ [name]: `${scheme}://app:hunter2/x@db/shop` }, `connection.${name} cannot be parsed`],
    [{ [name]: url, host: 'other' }, 'connection.host differs from'],
    [{ [name]: url, port: 4321 }, 'connection.port differs from'],
    [{ [name]: url, database: 'other' }, 'connection.database differs from'],
  ])('is validated like any other: %j', (connection, message) => {
    expect(() => create({ connection })).toThrow(refusal(message));
    expect(() => create({ connection })).not.toThrow('hunter2');
  });

  it('may be repeated by them', () => {
    expect(() => create({ connection: { [name]: url, host: 'db', port: 1234, database: 'shop' } })).not.toThrow();
  });
});

it('options complete a URL for mysql2, and are refused where pg would ignore them', () => {
  mysqlStore({ connection: { uri: 'mysql://db', database: 'shop' } });
  postgresStore({ connection: { connectionString: 'postgres://db/shop', port: 5432 } });
  const connection = { connectionString: 'postgres://db', database: 'shop' };
  expect(() => postgresStore({ connection })).toThrow(refusal('Set it only in the URL'));
});

it('a MySQL URL needs a host or a socket', () => {
  mysqlStore({ connection: 'mysql:///shop?socketPath=/run/mysqld.sock' });
  expect(() => mysqlStore({ connection: 'mysql:///shop' })).toThrow(refusal('connection has no host'));
});

it.each(['hosts', 'auth', 'credentials'])('etcd refuses %s among the options of its client', (name) => {
  const create = () => etcdStore({ hosts: 'http://etcd:2379', options: { [name]: {} } });
  expect(create).toThrow(refusal(`Set ${name} beside options`));
});

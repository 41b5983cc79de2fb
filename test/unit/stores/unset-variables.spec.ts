// The clients take an unset host for localhost, where each instance could find a server of its own.
import { describe, expect, it } from '@jest/globals';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';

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

it('SQL options need only one of their addresses, and pg may read its own variables', () => {
  postgresStore({ connection: { connectionString: 'postgres://db/shop', host: undefined, port: NaN } });
  postgresStore({ connection: { connectionString: undefined, host: 'db' } });
  mysqlStore({ connection: { socketPath: '/run/mysqld.sock', host: undefined } });
  expect(postgresStore({ connection: {} }).name).toBe('postgres');
});

it.each([
  [{ socket: { host: 'cache' } }, '{ options: { host, port, password } }'],
  [{ host: 'cache', socket: { tls: true } }, 'options.socket is an option of node-redis'],
  [{ host: 'cache', database: 2 }, 'options.database is an option of node-redis'],
  [{ host: 'cache', db: NaN }, 'options.db is NaN'],
])('the Redis options %j are refused, because a client would ignore a part of the address', (options, message) => {
  expect(() => redisStore({ options })).toThrow(refusal(message));
});

import { inspect } from 'node:util';
import { describe, expect, it } from '@jest/globals';
import { MongoClient } from 'mongodb';
import mysql from 'mysql2';
import pg from 'pg';
import { LockModule } from '../../../lib/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { readClientSettings, redisUrl } from '../../../lib/stores/redis/client/redis-address.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { readMysqlOptions } from '../../../lib/stores/sql/mysql/mysql-options.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { readPostgresOptions } from '../../../lib/stores/sql/postgres/postgres-options.js';

const redlockUrls = (url: string) => ['redis://one', 'redis://two', url];

const stores: readonly (readonly [name: string, protocol: string, make: (url: string) => unknown])[] = [
  ['redisStore', 'redis', (url) => redisStore({ url })],
  ['redlockStore', 'redis', (url) => redlockStore({ urls: redlockUrls(url) })],
  ['postgresStore', 'postgres', (connection) => postgresStore({ connection })],
  ['mysqlStore', 'mysql', (connection) => mysqlStore({ connection })],
];
const others: typeof stores = [
  ['etcdStore', 'http', (hosts) => etcdStore({ hosts })],
  ['zookeeperStore', 'zookeeper', (connectionString) => zookeeperStore({ connectionString })],
];

// Each contains the secret `hunter2`.
const odd: readonly (readonly [what: string, url: string, problem: RegExp])[] = [
  ['an @ and a slash in the password', '://user:hu@nter2/hunter2@host:1234/0', /cannot be parsed as a URL.*%40/],
  ['a slash in the password', '://user:12/hunter2@host:1234', /cannot be parsed as a URL.*%2F/],
  ['a # in the password', '://user:12#hunter2@host:1234', /cannot be parsed as a URL.*%23/],
  ['an @ and a # in the password', '://user:a@hunter2#b@host/0', /cannot be parsed as a URL.*%23/],
  ['an @ and a ? in the password', '://user:a@hunter2?b@host/0', /cannot be parsed as a URL.*%3F/],
  ['a ? in the password, and a query', '://user:a@hunter2?b@host/0?a=b', /cannot be parsed as a URL.*%3F/],
  ['a ? and a parameter in the password', '://user:a@hunter2?b=c&d@host/0', /cannot be parsed as a URL.*%3F/],
  ['a ? after a number in the password', '://user:123456?hunter2@host/0', /cannot be parsed as a URL.*%3F/],
  ['a port above 65535', '://user:hunter2@host:65536/0', /has a port above 65535/],
  ['no port, but a text', '://user:hunter2', /cannot be parsed as a URL/],
  ['a host with a space', '://user:hunter2@ho st', /cannot be parsed as a URL/],
  ['two slashes too few', ':user:hunter2@host', /must begin with/],
];
const everywhere: readonly (readonly [what: string, url: string])[] = [
  ['an unknown protocol', 'hunter2://user:hunter2@host:1234'],
  ['no protocol', 'hunter2:hunter2@host:1234'],
  ['an empty text', ''],
  ['spaces', '  '],
];

function failureOf(make: () => unknown): Error {
  try {
    make();
  } catch (error) {
    return error as Error;
  }
  throw new Error('it was accepted');
}

function check(name: string, error: Error): void {
  expect(error).toMatchObject({ code: 'LOCK_OPTIONS', message: expect.stringMatching(new RegExp(`^${name}: `)) });
  expect(inspect(error, { depth: 10, showHidden: true }).split('\n    at ')[0]).not.toContain('hunter2');
}

describe.each([...stores, ...others])('the URL of %s', (name, protocol, make) => {
  it.each([...odd.map(([what, url]) => [what, protocol + url] as const), ...everywhere])(
    'is refused with %s, and the error quotes no part of it',
    (_, url) =>
      check(
        name,
        failureOf(() => make(url)),
      ),
  );
});

describe.each(stores)('the error for an invalid URL of %s', (_, protocol, make) => {
  it.each(odd)('names the problem: %s', (_what, url, problem) => {
    const { message } = failureOf(() => make(protocol + url));
    expect(message).toMatch(problem);
    expect(message).toMatch(/It must look like/);
  });

  it('reports an empty string', () => expect(failureOf(() => make('')).message).toMatch(/ is empty\./));

  // Redis URLs have no parameter whose value may contain an '@'.
  const [user, password] = protocol === 'mysql' ? ['socketPath', 'password2'] : ['user', 'password'];
  const withQuery =
    protocol === 'redis' ? [] : [`://host?${user}=b@c`, `://app:secret@host/0?${user}=me@server&${password}=d=e@f`];
  it.each(['://user:p%40ss@host:1234/0', '://user:p@ss@host:1234/0', '://host', ...withQuery])(
    '%s is accepted',
    (url) => {
      expect(() => make(protocol + url)).not.toThrow();
    },
  );
});

describe('a password with unescaped characters', () => {
  const PIECES = ['@', '/', '?', '?c=', '#', '&', ':', ',', '12', 'hunter2'];
  const sequences = (length: number): string[] =>
    length === 0 ? [''] : sequences(length - 1).flatMap((start) => PIECES.map((piece) => start + piece));
  const passwords = [1, 2, 3, 4].flatMap(sequences);

  it.each<[string, (url: string) => string | undefined]>([
    ['redis', (url) => JSON.stringify(readClientSettings(redisUrl(url, 'url', 'test'), {}, 'test').address.server)],
    ['postgres', (connection) => readPostgresOptions({ connection }).address],
    ['mysql', (connection) => readMysqlOptions({ connection }).address],
    ['mongodb', (url) => mongodbStore({ url, database: '0' }).description],
  ])('in a %s URL is never taken for the address, and never quoted', (protocol, addressOf) => {
    const expected = addressOf(`${protocol}://app:secret@host/0`);
    const isExposed = (password: string): boolean => {
      try {
        return addressOf(`${protocol}://app:${password}@host/0`) !== expected;
      } catch (error) {
        return /12|hunter2/.test((error as Error).message);
      }
    };
    expect(passwords.filter(isExposed)).toEqual([]);
  });
});

it.each(['redis://host/first', 'redis://host/0/1', 'redis://host/-1'])(
  'a Redis database must be a number: %s',
  (url) => {
    expect(() => redisStore({ url })).toThrow(/must name the database by its number/);
  },
);

it.each([
  ['redisStore', redisStore],
  ['redlockStore', redlockStore],
  ['postgresStore', postgresStore],
  ['mysqlStore', mysqlStore],
  ['etcdStore', etcdStore],
  ['zookeeperStore', zookeeperStore],
  ['LockModule.forRoot', (options: never) => LockModule.forRoot(options)],
] as const)('a URL passed instead of the options of %s is not quoted', (_, make) => {
  const error = failureOf(() => make('redis://app:S3CRET@b@127.0.0.1/0' as never));
  expect(error).toMatchObject({ code: 'LOCK_OPTIONS', message: expect.stringContaining('the options are a string') });
});

describe("the error for an '@' in the name of a database", () => {
  const databaseOfMysql2 = (url: string) =>
    (mysql.createPool(url).config as unknown as { connectionConfig: { database?: string } }).connectionConfig.database;

  it.each<[string, (url: string) => unknown, (url: string) => string | undefined]>([
    ['mysql', (connection) => mysqlStore({ connection }), databaseOfMysql2],
    ['mongodb', (url) => mongodbStore({ url }), (url) => new MongoClient(url).db().databaseName],
  ])('advises an escape on %s, which the driver decodes', (protocol, make, databaseOf) => {
    expect(() => make(`${protocol}://app:secret@db/@primary`)).toThrow(/%40.*Do the same in a database name/);
    const escaped = `${protocol}://app:secret@db/%40primary`;
    expect(() => make(escaped)).not.toThrow();
    expect(databaseOf(escaped)).toBe('@primary');
  });

  it('advises options on PostgreSQL, because pg does not decode the escape', () => {
    expect(() => postgresStore({ connection: 'postgres://app:secret@db/@primary' })).toThrow(
      /If the database name has '@', '\?' or '#', pass \{ host, user, password, database \} instead of a URL/,
    );
    expect(new pg.Client('postgres://app:secret@db/%40primary').database).toBe('%40primary');
    const connection = { host: 'db', user: 'app', password: 'secret', database: '@primary' };
    expect(readPostgresOptions({ connection }).address).toBe('db:5432/@primary');
  });
});

import 'reflect-metadata';
import { inspect } from 'node:util';
import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import { Test } from '@nestjs/testing';
import type { DynamicModule } from '@nestjs/common';
import * as fc from 'fast-check';
import { IdempotencyModule } from '../../../lib/idempotency/index.js';
import { createLockService, LockModule } from '../../../lib/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { mongodbRecords, mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteRecords, sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { show, showKey } from '../../../lib/utils/show.js';

const SECRET = 'zq7x';
const PROTOCOLS = ['redis', 'postgres', 'mysql', 'mongodb', 'http'];

const FORMS: readonly ((password: string) => string)[] = [
  ...PROTOCOLS.map((protocol) => (password: string) => `${protocol}://app:${password}@db.invalid:1234/0`),
  ...PROTOCOLS.map((protocol) => (password: string) => `${protocol}://db.invalid/0?password=${password}`),
  (password) => `redis://:${password}@db.invalid?auth=${password}`,
  (password) => ` "redis://app:${password}@db.invalid"`,
  (password) => `app:${password}@db.invalid:1234`,
  (password) => `app:${password}@tcp(db.invalid)/shop`,
  (password) => `host=db.invalid password = '${password}'`,
  (password) => `db.invalid:6379,password=${password},ssl=true`,
  (password) => `Server=db.invalid;Pwd=${password};`,
  (password) => `jdbc:postgresql://db.invalid/shop?user=app&sslpassword=${password}`,
  (password) => JSON.stringify({ host: 'db.invalid', password }),
];

/** Each part of a password is recognizable, so that a message cannot show a fragment unnoticed. */
const passwords = fc
  .array(fc.constantFrom(...'@/?#=&:, %"\''.split(''), '://', '<a>'), { maxLength: 3 })
  .map((separators) => SECRET + separators.map((each) => each + SECRET).join(''));

const compile = async (module: DynamicModule) => {
  const logger = { log: () => undefined, warn: () => undefined, error: () => undefined };
  await Test.createTestingModule({ imports: [module] })
    .setLogger(logger)
    .compile();
};
const store = () => memoryStore({ singleProcess: true });

/** Each function with valid options. Only the stores in memory are opened. */
const TARGETS: readonly (readonly [name: string, make: (options: never) => unknown, valid: () => object])[] = [
  ['redisStore', redisStore, () => ({ url: 'redis://db.invalid' })],
  ['redisRecords', redisRecords, () => ({ url: 'redis://db.invalid' })],
  ['redlockStore', redlockStore, () => ({ urls: ['a', 'b', 'c'].map((name) => `redis://${name}.invalid`) })],
  ['postgresStore', postgresStore, () => ({ connection: 'postgres://db.invalid/shop' })],
  ['postgresRecords', postgresRecords, () => ({ connection: 'postgres://db.invalid/shop' })],
  ['mysqlStore', mysqlStore, () => ({ connection: 'mysql://db.invalid/shop' })],
  ['mysqlRecords', mysqlRecords, () => ({ connection: 'mysql://db.invalid/shop' })],
  ['sqliteStore', sqliteStore, () => ({ filename: 'locks.sqlite' })],
  ['sqliteRecords', sqliteRecords, () => ({ filename: 'locks.sqlite' })],
  ['mongodbStore', mongodbStore, () => ({ url: 'mongodb://db.invalid/shop' })],
  ['mongodbRecords', mongodbRecords, () => ({ url: 'mongodb://db.invalid/shop' })],
  ['etcdStore', etcdStore, () => ({ hosts: 'http://db.invalid:2379' })],
  ['zookeeperStore', zookeeperStore, () => ({ connectionString: 'db.invalid:2181' })],
  ['memoryStore', memoryStore, () => ({})],
  ['memoryRecords', memoryRecords, () => ({})],
  ['LockModule', (options) => compile(LockModule.forRoot(options)), () => ({ store: store() })],
  ['IdempotencyModule', (options) => compile(IdempotencyModule.forRoot(options)), () => ({ records: memoryRecords() })],
  [
    'createLockService',
    async (options) => (await createLockService(options)).close(),
    () => ({ store: store(), logger: false }),
  ],
];

/** Returns the error as a logger prints it, with its causes and their properties. */
async function outputOf(make: (options: never) => unknown, options: unknown): Promise<string> {
  try {
    await make(options as never);
    return '';
  } catch (error) {
    return inspect(error, { depth: 10 });
  }
}

// Mapping each stack to its sources would take a minute.
beforeEach(() => void jest.replaceProperty(Error, 'stackTraceLimit', 0));
afterEach(() => void jest.restoreAllMocks());

it.each(TARGETS)('%s prints no password, wherever an address is passed', async (_, make, valid) => {
  const refusal = await outputOf(make, { ...valid(), zzz: 1 });
  // A path can contain any character, so the file of SQLite is named in full.
  const names = (/Valid options: ([\w, ]+)/.exec(refusal)?.[1]?.split(', ') ?? []).filter(
    (name) => name !== 'filename',
  );
  expect(names).not.toEqual([]);
  const addresses = fc.tuple(fc.constantFrom(...FORMS), passwords).map(([form, password]) => form(password));
  const places = [
    ...FORMS.map(() => (value: unknown) => value),
    (value: unknown) => ({ ...valid(), [String(value)]: true }),
    ...names.map((name) => (value: unknown) => ({ ...valid(), [name]: value })),
    // These replace the address, and are refused beside it.
    ...['client', 'clients', 'pool', 'database', 'redlock', 'stores'].map((name) => (value: unknown) => ({
      [name]: value,
    })),
  ];
  const leaks: string[] = [];
  for (const [seed, place] of places.entries()) {
    const [first = '', ...others] = await fc.sample(addresses, { seed, numRuns: 3 });
    const wrapped = [[first], URL.parse(first), { host: first }, { [first]: true }];
    for (const value of [...others, wrapped[seed % wrapped.length]]) {
      const output = await outputOf(make, place(value));
      if (output.includes(SECRET)) leaks.push(output);
    }
  }
  expect(leaks).toEqual([]);
});

it('show() prints no part of a password', async () => {
  const property = fc.property(
    fc.constantFrom(...FORMS),
    passwords,
    (form, text) => !show(form(text)).includes(SECRET),
  );
  await fc.assert(property, { seed: 1, numRuns: 5_000 });
});

it.each([
  ['redis://app:secret@cache:6379/0', "'redis://…@cache:6379/0'"],
  ['redis://cache:6379?password=secret', "'redis://cache:6379?password=…'"],
  ['redis://app:secret', "'redis://…'"],
  ['redis://[::1]:6379', "'redis://[::1]:6379'"],
  ['@daily', "'@daily'"],
  ['order:<id>', "'order:<id>'"],
])('show() turns %s into %s', (text, shown) => expect(show(text)).toBe(shown));

it('showKey() hides only the secrets of a URL', async () => {
  expect(showKey('user:<name>@<tenant>:day=<day>')).toBe("'user:<name>@<tenant>:day=<day>'");
  expect(showKey('redis://app:secret@cache')).toBe("'redis://…@cache'");
});

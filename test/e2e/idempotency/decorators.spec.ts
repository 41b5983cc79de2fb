import { afterEach, expect, it, jest } from '@jest/globals';
import { Injectable, Post, Sse } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { AsyncResource } from 'node:async_hooks';
import { DatabaseSync } from 'node:sqlite';
import { header, IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockModule, LockService, WithoutOverlapping } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';

const { ClsModule } = await import('nestjs-cls');
const { ClsPluginTransactional, Transactional } = await import('@nestjs-cls/transactional');

const database = new DatabaseSync(':memory:');
database.exec(`CREATE TABLE customer (id TEXT PRIMARY KEY);
  CREATE TABLE payment (customer TEXT REFERENCES customer DEFERRABLE INITIALLY DEFERRED)`);

const adapter = {
  optionsFactory: () => ({
    getFallbackInstance: () => database,
    async wrapWithTransaction(_options: unknown, body: () => Promise<unknown>, setTx: (tx: unknown) => void) {
      database.exec('BEGIN');
      setTx(database);
      try {
        const result = await body();
        database.exec('COMMIT');
        return result;
      } catch (error) {
        database.exec('ROLLBACK');
        throw error;
      }
    },
  }),
};

let app: TestingModule | undefined;
afterEach(async () => {
  await app?.close();
  app = undefined;
});

/** Starts an application with one service method. Decorators are listed from top to bottom. */
async function start(decorators: unknown[], body: (id: string) => unknown = () => 'paid') {
  @Injectable()
  class Payments {
    async pay(id: string) {
      return body(id);
    }
  }
  const descriptor = Object.getOwnPropertyDescriptor(Payments.prototype, 'pay');
  Object.defineProperty(
    Payments.prototype,
    'pay',
    Reflect.decorate(decorators as MethodDecorator[], Payments.prototype, 'pay', descriptor),
  );
  const imports = [
    IdempotencyModule.forRoot({ records: memoryRecords() }),
    LockModule.forRoot({ store: memoryStore() }),
    ClsModule.forRoot({ plugins: [new ClsPluginTransactional({ adapter })] }),
  ];
  app = await (
    await Test.createTestingModule({ imports, providers: [Payments] })
      .setLogger(silent)
      .compile()
  ).init();
  return app.get(Payments);
}

const byHeader = () => Idempotent(header('Idempotency-Key', { scope: 'global' }));

/** Returns a decorator that wraps a method without copying its metadata. */
const wrapping =
  (around: (call: () => Promise<unknown>) => Promise<unknown> = (call) => call()): MethodDecorator =>
  (_target, _name, descriptor: PropertyDescriptor) => {
    const method = descriptor.value as (...args: unknown[]) => Promise<unknown>;
    descriptor.value = function (this: unknown, ...args: unknown[]) {
      return around(() => method.apply(this, args));
    };
  };

const skipping = () => DistributedLock('busy', { wait: 0, onContended: 'skip' });

it.each<[string, () => unknown[]]>([
  ['a lock', () => [wrapping(), skipping()]],
  ['a job', () => [wrapping(), WithoutOverlapping('busy')]],
  ['the second of two locks', () => [DistributedLock('free'), wrapping(), skipping()]],
])('leaves no record when %s below another decorator skips the body', async (_, decorators) => {
  const payments = await start([Idempotent('pay:<0>'), ...decorators()]);
  const lock = await app!.get(LockService).acquire('busy');
  expect(await payments.pay('1')).toBeUndefined();
  await lock.release();
  expect(await payments.pay('1')).toBe('paid');
});

it('records a locked body below a decorator that loses the async context, as a queue does', async () => {
  const queue = new AsyncResource('Queue');
  const body = jest.fn(() => 'paid');
  const payments = await start(
    [Idempotent('pay:<0>'), wrapping((call) => queue.runInAsyncScope(call)), skipping()],
    body,
  );
  expect([await payments.pay('1'), await payments.pay('1')]).toEqual(['paid', 'paid']);
  expect(body).toHaveBeenCalledTimes(1);
});

it('records a body whose recursive call is skipped by a lock above @Idempotent', async () => {
  const body = jest.fn(async () => [await payments.pay('2')]);
  const payments: { pay(id: string): Promise<unknown> } = await start(
    [DistributedLock('pay:<0>', { wait: 0, onContended: 'skip' }), Idempotent('pay:<0>'), DistributedLock('inner')],
    body,
  );
  const lock = await app!.get(LockService).acquire('pay:2');
  await payments.pay('1');
  await payments.pay('1');
  await lock.release();
  expect(body).toHaveBeenCalledTimes(1);
});

it('runs again after a failed commit, in the order @Idempotent, @DistributedLock, @Transactional', async () => {
  const payments = await start(
    [Idempotent('pay:<0>'), DistributedLock('customer:<0>'), Transactional()],
    (id) => database.prepare('INSERT INTO payment VALUES (?)').run(id).changes,
  );
  await expect(payments.pay('ann')).rejects.toMatchObject({ message: 'FOREIGN KEY constraint failed' });
  database.exec("INSERT INTO customer VALUES ('ann')");
  expect([await payments.pay('ann'), await payments.pay('ann')]).toEqual([1, 1]);
  expect(database.prepare('SELECT * FROM payment').all()).toHaveLength(1);
});

it('does not run again after a body that completed without its lock', async () => {
  const payments = await start([Idempotent('pay:<id>'), DistributedLock('stock', { onLost: 'throw' })], () =>
    app!.get(LockService).forceRelease('stock'),
  );
  await expect(payments.pay('1')).rejects.toMatchObject({ code: 'LOCK_LOST' });
  await expect(payments.pay('1')).rejects.toMatchObject({ code: 'IDEMPOTENCY_NOT_REPLAYABLE' });
});

it('runs again after a body that stopped because it had lost its lock', async () => {
  const body = jest
    .fn(async () => 'paid')
    .mockImplementationOnce(async () => {
      const locks = app!.get(LockService);
      await locks.forceRelease('stock');
      locks.current()!.throwIfLost();
      return 'paid without the lock';
    });
  const payments = await start([Idempotent('pay:<id>'), DistributedLock('stock')], body);
  await expect(payments.pay('1')).rejects.toMatchObject({ code: 'LOCK_LOST' });
  expect(await payments.pay('1')).toBe('paid');
});

it.each<[string, () => unknown[], string]>([
  ['@Transactional above it', () => [Transactional(), Idempotent('pay:<0>')], 'Use the order'],
  [
    '@Transactional between a lock and it',
    () => [DistributedLock('k'), Transactional(), Idempotent('pay:<0>')],
    'Use the order',
  ],
  ['a header key on a service', () => [byHeader()], 'not a route handler'],
  ['a header key without a scope', () => [Post(), Idempotent(header('Key'))], 'nothing says who may receive'],
  ['server-sent events', () => [Sse(), byHeader()], 'cannot be replayed'],
  ['an unknown store', () => [Idempotent('pay:<0>', { store: 'other' })], "no record store 'other'"],
  [
    'an unknown store below another decorator',
    () => [wrapping(), Idempotent('pay:<0>', { store: 'other' })],
    "no record store 'other'",
  ],
  ['a decorator that hides it from its route', () => [Post(), wrapping(), byHeader()], 'Place @Idempotent() above'],
  [
    'a lock for a stream',
    () => [Idempotent('pay:<0>'), DistributedLock('k', { returns: 'observable' }), wrapping()],
    'returns a stream',
  ],
  ['serialize alone', () => [Idempotent('pay:<0>', { serialize: String })], 'deserialize is undefined'],
  ['two uses on one method', () => [Idempotent('a:<0>'), Idempotent('b:<0>')], 'twice'],
])('refuses %s at start-up', async (_, decorators, message) => {
  await expect(async () => start(decorators())).rejects.toThrow(message);
});

it.each<[string, () => MethodDecorator]>([
  ['no parentheses', () => Idempotent as never],
  ['no argument', () => Idempotent(undefined as never)],
  ['options in place of its key', () => Idempotent({ retain: '1h' } as never)],
])('shows both kinds of key to a decorator with %s', async (_, decorator) => {
  await expect(async () => start([decorator()])).rejects.toThrow(/Write @Idempotent\('pay:.*@Idempotent\(header\(/);
});

it.each(['fingerprint', 'serialize', 'deserialize', 'name', 'shared', 'retain'])(
  'suggests the option %s for a typo',
  async (option) => {
    const decorator = Idempotent('pay:<0>', { [`${option}s`]: true });
    await expect(async () => start([decorator])).rejects.toThrow(`Did you mean "${option}"?`);
  },
);

it('refuses a direct call of a handler with a header key', async () => {
  const payments = await start([Post(), byHeader()]);
  await expect(payments.pay('1')).rejects.toThrow('other code called the method');
});

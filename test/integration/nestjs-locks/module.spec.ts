// Tests the provider with a registry shaped like `LocksStorage` from `@nestjs/locks`.
import { expect, it } from '@jest/globals';
import { Injectable, Module } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { lockStoreOf, provideLockStore, type NestjsLockStore } from '../../../lib/integrations/nestjs-locks/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { Gate, nextTurn } from '../../support/time.js';

@Injectable()
class LocksStorage {
  source: NestjsLockStore | undefined;
  registerSource(source: NestjsLockStore): void {
    this.source = source;
  }
}

@Module({ providers: [LocksStorage], exports: [LocksStorage] })
class LocksModule {}

it('registers the store before the application starts, and closes it at the end', async () => {
  const closed: string[] = [];
  const store = Object.assign(memoryStore(), { close: async () => void closed.push('store') });
  const module = Test.createTestingModule({
    imports: [LocksModule],
    providers: [provideLockStore(LocksStorage, store)],
  });
  const app = await module.setLogger(silent).compile();
  const { source } = app.get(LocksStorage, { strict: false });
  expect(await source?.acquire('key', 'owner', 1_000)).toMatchObject({ acquired: true });
  await app.init();
  expect(closed).toEqual([]);
  await app.close();
  expect(closed).toEqual(['store']);
});

it.each([
  ['succeeds', true],
  ['fails', false],
])('sends no request for a key while its release is in flight, which then %s', async (_, succeeds) => {
  const store = memoryStore();
  const gate = new Gate();
  const requested: string[] = [];
  const acquire = store.acquire.bind(store);
  store.acquire = async (request) => {
    requested.push(request.key);
    const result = await acquire(request);
    if (!result.acquired) return result;
    const release = result.hold.release.bind(result.hold);
    result.hold.release = async () => {
      await gate.pass();
      const released = await release();
      if (!succeeds) throw new Error('the reply was lost');
      return released;
    };
    return result;
  };
  const source = lockStoreOf(store);
  await source.acquire('key', 'holder', 60_000);
  const released = source.release('key', 'holder');
  const woken = source.acquire('key', 'waiter', 60_000);
  expect(await source.acquire('other', 'waiter', 60_000)).toMatchObject({ acquired: true });
  await nextTurn();
  expect(requested).toEqual(['key', 'other']);
  gate.open();
  expect([await released, await woken]).toMatchObject([succeeds, { acquired: true }]);
  await source.close();
});

it('refuses half of a surrogate pair, which would collide with another key on the server', async () => {
  const source = lockStoreOf(memoryStore());
  await expect(source.acquire('a\ud800', 'owner', 60_000)).rejects.toMatchObject({ code: 'LOCK_KEY' });
  await source.close();
});

it('does not confuse two locks whose key and owner join to the same string', async () => {
  const source = lockStoreOf(memoryStore());
  await source.acquire('ab', 'c', 60_000);
  expect([await source.renew('a', 'bc', 60_000), await source.release('a', 'bc')]).toEqual([false, false]);
  await source.close();
});

it.each([
  ['a lease', { renew: () => Promise.reject(new Error('no reply')) }],
  // Its keep-alives never arrive, so the session ends long before the requested ttl.
  ['a session', { name: 'etcd', renew: undefined }],
])('fails to renew %s that the store has not confirmed', async (_, overrides) => {
  const source = lockStoreOf(Object.assign(memoryStore(), overrides));
  await source.acquire('key', 'owner', 60_000);
  await expect(source.renew('key', 'owner', 600_000)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  await source.close();
});

it('logs the warnings of the store', async () => {
  const warnings: unknown[] = [];
  const store = Object.assign(memoryStore(), { warnings: ['the server evicts keys'] });
  const module = Test.createTestingModule({
    imports: [LocksModule],
    providers: [provideLockStore(LocksStorage, store)],
  });
  const app = await module.setLogger({ ...silent, warn: (line) => void warnings.push(line) }).compile();
  await app.init();
  await app.close();
  expect(warnings).toEqual(['The memory store: the server evicts keys']);
});

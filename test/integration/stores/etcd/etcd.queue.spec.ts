import { describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { modeOf, SHARED } from '../../../../lib/core/contract/index.js';
import { LockModule, LockService } from '../../../../lib/index.js';
import { EtcdNames } from '../../../../lib/stores/coordination/etcd/etcd-names.js';
import { type EtcdLockStore } from '../../../../lib/stores/coordination/etcd/index.js';
import { memoryStore } from '../../../../lib/stores/memory/index.js';
import { failureOf } from '../../../support/failure.js';
import { CountedEtcd } from '../../../support/fakes/counted-etcd.js';
import { request, take } from '../../../support/stores/requests.js';
import { asLock, TestEngine } from '../../../support/test-engine.js';
import { nextTurn, until } from '../../../support/time.js';
import {
  backend,
  admin,
  ends,
  prefix,
  key,
  SHORT_TTL,
  open,
  openWithDialect,
  entries,
  leases,
  queue,
  granted,
  ownClient,
  untilKeptAlive,
} from './etcd-fixture.js';

describe('the data in etcd', () => {
  it('is one key per lock, with a hashed name and a readable value', async () => {
    const store = await open();
    const hold = await take(store, 'order:7/ß', { label: 'host:17' });
    const [entry, ...others] = await entries();
    expect(others).toEqual([]);
    expect(String(entry!.key)).toMatch(new RegExp(`^${prefix}/[0-9a-f]{64}/${entry!.lease}\\.0\\.0$`));
    expect(JSON.parse(String(entry!.value))).toEqual({ key: 'order:7/ß', owner: hold.owner, label: 'host:17' });
    expect(hold.fence).toBe(BigInt(entry!.create_revision));
    await hold.release();
    expect(await entries()).toEqual([]);
  });

  it('reuses entry names, which keeps range reads fast between compactions', async () => {
    const [a, b] = [await open(), await open()];
    const used = new Set<string>();
    for (let round = 0; round < 4; round += 1) {
      const store = [a, b][round % 2]!;
      const hold = await take(store, key);
      const waiter = await queue([b, a][round % 2]!);
      for (const entry of await entries()) used.add(String(entry.key));
      await hold.release();
      await (await granted(waiter.waiting)).release();
    }
    expect(used.size).toBe(2);
  });

  it('shares one lease among locks with the same ttl in whole seconds', async () => {
    const store = await open();
    const before = await leases();
    for (const ttl of [4_001, 4_500, 5_000, 9_000]) await take(store, `key:${ttl}`, { ttl });
    const used = (await entries()).map(({ lease }) => lease);
    expect(new Set(used.slice(0, 3)).size).toBe(1);
    expect(new Set(used).size).toBe(2);
    expect(await leases()).toBe(before + 2);
    await store.close();
    expect(await entries()).toEqual([]);
    expect(await leases()).toBe(before);
  });

  it('is cleaned up after hundreds of single-use keys, with and without waiting', async () => {
    // The server is healthy, so the test waits however long the replies take.
    const patient = { commandTimeout: '20s' } as const;
    const { store: a, dialect } = await openWithDialect({ pollInterval: '1h', ...patient });
    const counted = new CountedEtcd(ownClient());
    const b = await open({ client: counted, ...patient });
    const before = await leases();
    for (let round = 0; round < 3; round += 1) {
      const keys = Array.from({ length: 100 }, (_, index) => `${round}:${index}`);
      await Promise.all(
        keys.map(async (each, index) => {
          const hold = await take(a, each);
          if (index % 10 > 0) return hold.release();
          const asked = request(each, { wait: true });
          const waiting = b.acquire(asked);
          await until(() => asked.statuses.length > 0, 20_000);
          await hold.release();
          return (await granted(waiting)).release();
        }),
      );
    }
    expect(await entries()).toEqual([]);
    expect(await leases()).toBe(before + 2);
    const session = await dialect.session(10_000);
    expect([session.states.size, session.holds.size]).toEqual([0, 0]);
    expect(counted.watchesCreated).toBeGreaterThan(10);
    // The session's two watches remain.
    await until(() => counted.watchesCancelled === counted.watchesCreated - 2);
    expect(counted.streams).toBeLessThanOrEqual(2);
  }, 60_000);
});

async function listed(store: EtcdLockStore): Promise<string[]> {
  return (await store.list!({ prefix: '', limit: 100 })).map((each) => each.key).sort();
}

describe('a prefix', () => {
  it.each(['café', '锁/🔑'])('such as %s lists, wakes, guards and force-releases like any other', async (name) => {
    const options = { prefix: `${prefix}/${name}` };
    const [store, other] = [await open(options), await open(options)];
    const keys = Array.from({ length: 20 }, (_, index) => `ключ:${index}`).sort();
    for (const each of keys) await take(store, each);
    expect(await listed(other)).toEqual(keys);
    const hold = await take(store, key);
    const [clause] = store.guardTxn({ keys: [key], fencingToken: hold.fence! << 10n, throwIfLost: () => undefined });
    expect((await admin.if(...clause).commit()).succeeded).toBe(true);
    const { waiting } = await queue(other);
    expect(await other.inspect(key)).toMatchObject({ owner: hold.owner, waiters: 1 });
    expect(await other.forceRelease(key)).toBe(true);
    expect(await (await granted(waiting)).release()).toBe(true);
  });

  it.each(['billing', '0', 'sessions', 'b'.repeat(64)])('shares nothing with the prefix %s below it', async (name) => {
    const [outer, inner] = [await open(), await open({ prefix: `${prefix}/${name}` })];
    const keys = Array.from({ length: 20 }, (_, index) => `outer:${index}`).sort();
    for (const each of keys) await take(outer, each);
    await take(inner, 'inner');
    await take(inner, keys[0]!);
    expect(await listed(outer)).toEqual(keys);
    expect(await listed(inner)).toEqual(['inner', keys[0]]);
  });

  it('is listed past whole pages of other data', async () => {
    const store = await open();
    await take(store, key);
    for (let batch = 0; batch < 11; batch += 1) {
      const puts = Array.from({ length: 100 }, (_, index) => admin.put(`${prefix}/0-${batch}-${index}`).value(''));
      await admin
        .if(prefix, 'Create', '==', 0)
        .then(...puts)
        .commit();
    }
    expect(await listed(store)).toEqual([key]);
  });
});

describe('waiting', () => {
  it('wakes one process per release, and none when an unrelated waiter gives up', async () => {
    const holder = await open();
    let hold = await take(holder, key);
    const join = async () => {
      const store = await open();
      return { store, ...(await queue(store, { ttl: 600_000 })) };
    };
    const waiters: Awaited<ReturnType<typeof join>>[] = [];
    for (let position = 0; position < 6; position += 1) waiters.push(await join());
    const [gone] = waiters.splice(2, 1);
    gone!.abort();
    await gone!.waiting.catch(() => undefined);
    await gone!.store.abandon(key, gone!.asked.owner);
    await until(() => waiters[2]!.asked.statuses.length > 1);
    for (const { waiting } of waiters) {
      expect(await hold.release()).toBe(true);
      hold = await granted(waiting);
    }
    // Each wake-up without a grant reports a status. A waiter has at most two per watched entry: before and after the
    // watch starts.
    for (const [position, { asked }] of waiters.entries())
      expect(asked.statuses.length).toBeLessThanOrEqual(position === 2 ? 4 : 2);
    expect(await hold.release()).toBe(true);
  });

  it('survives the end of a watch stream without polling', async () => {
    const direct = await open({ hosts: backend.directUrl });
    const hold = await take(direct, key);
    const { waiting } = await queue(await open());
    backend.proxy.cut({ refuse: false });
    await hold.release();
    expect(await (await granted(waiting)).release()).toBe(true);
  });
});

describe('when an entry is changed externally', () => {
  it('notifies a holder whose entry was deleted', async () => {
    const store = await open();
    const hold = await take(store, key, { ttl: SHORT_TTL });
    const kept = await take(store, 'another', { ttl: SHORT_TTL });
    let lost = false;
    hold.onLost = () => (lost = true);
    await admin.delete().key((await entries())[0]!.key);
    await until(() => lost);
    expect(hold.validUntil).toBe(-Infinity);
    expect(await hold.release()).toBe(false);
    expect(await kept.release()).toBe(true);
  });

  it('removes an orphaned entry under its lease', async () => {
    const store = await open();
    const hold = await take(store, key, { ttl: SHORT_TTL });
    const [entry] = await entries();
    const ghost = String(entry!.key).replace(/0$/, '7');
    await admin.put(ghost).value('').lease(entry!.lease).exec();
    await hold.release();
    const next = await granted(store.acquire(request(key, { wait: true, ttl: SHORT_TTL })));
    expect(await next.release()).toBe(true);
    await until(async () => (await entries()).length === 0);
  });

  it('shows a foreign entry by its name', async () => {
    const store = await open();
    const hold = await take(store, key);
    const name = String((await entries())[0]!.key).replace(/[^/]+$/, 'by hand');
    await hold.release();
    await admin.put(name).value('{"label":7').exec();
    expect(await store.inspect(key)).toMatchObject({ owner: name, waiters: 0, label: undefined });
    expect((await store.acquire(request(key))).acquired).toBe(false);
    expect(await store.forceRelease(key)).toBe(true);
    expect(await entries()).toEqual([]);
  });
});

describe('an entry of a later release', () => {
  const fields = `"key":"${key}","owner":"later","label":"web-9"`;
  async function plant(name: string, value: string): Promise<string> {
    const path = `${String(new EtcdNames(prefix).queue(key).start)}${name}`;
    await admin.put(path).value(value).exec();
    return path;
  }

  it.each([
    ['another name', 'v2-7', `{${fields},"limit":0}`],
    ['a deeper name', 'v2/7.0.0', `{${fields},"limit":0}`],
    ['a value that is no JSON', '7.0.0', `v2{${fields},"limit":0}`],
    ['an empty value', '7.0.0', ''],
    ['a missing field', '7.0.0', `{"key":"${key}","limit":0}`],
    ['an unknown field', '7.0.0', `{${fields},"weight":5,"limit":5}`],
    ['a limit with a leading zero', '7.0.0', `{${fields},"limit":00}`],
    ['an overflowing limit', '7.0.0', `{${fields},"limit":${'9'.repeat(400)}}`],
    ['a negative limit', '7.0.0', `{${fields},"limit":-1}`],
    ['a fractional limit', '7.0.0', `{${fields},"limit":5.5}`],
    ['a limit that is no number', '7.0.0', `{${fields},"limit":"5"}`],
  ])('with %s holds the key alone until it leaves', async (_, name, value) => {
    const store = await open();
    const path = await plant(name, value);
    for (const limit of [1, 5, Infinity]) {
      expect(await store.acquire(request(key, { mode: modeOf(limit) }))).toMatchObject({ acquired: false });
    }
    const { waiting } = await queue(store, { mode: SHARED });
    expect(await store.inspect(key)).toMatchObject({ owner: expect.any(String), waiters: 1 });
    expect(await listed(store)).toEqual([key]);
    expect(await admin.delete().key(path)).toMatchObject({ deleted: '1' });
    await granted(waiting);
  });

  it('keeps its place as a waiter, and outlasts the clean-up of a session', async () => {
    const store = await open();
    const hold = await take(store, key, { mode: SHARED, ttl: SHORT_TTL });
    const path = await plant('0-v2', 'v2');
    expect(await store.acquire(request(key, { mode: SHARED }))).toMatchObject({ acquired: false });
    expect(await store.list!({ prefix: '', limit: 5 })).toMatchObject([{ key, owner: hold.owner, waiters: 1 }]);
    await untilKeptAlive(hold);
    await untilKeptAlive(hold);
    await store.close();
    expect((await entries()).map((entry) => String(entry.key))).toEqual([path]);
  });
});

describe('when callers give up', () => {
  it('sends no request that was still waiting for its session', async () => {
    const store = await open();
    const controller = new AbortController();
    const acquiring = store.acquire(request(key, { signal: controller.signal }));
    controller.abort();
    await failureOf(acquiring);
    expect(await entries()).toEqual([]);
  });

  it('has sent only 64 requests of a backlog to a silent server', async () => {
    const store = await open();
    await (await take(store, 'warm up')).release();
    const controllers = Array.from({ length: 200 }, () => new AbortController());
    backend.proxy.blackHole();
    const backlog = Promise.allSettled(controllers.map(({ signal }, index) => take(store, `key:${index}`, { signal })));
    await nextTurn();
    for (const controller of controllers) controller.abort();
    backend.proxy.heal();
    await backlog;
    expect((await entries()).length).toBe(64);
  });
});

describe('guardTxn()', () => {
  it('makes etcd reject the writes of a stale holder only', async () => {
    const balance = `${prefix}/balance`;
    const store = await open();
    const other = await open();
    const module = await Test.createTestingModule({ imports: [LockModule.forRoot({ store })] }).compile();
    await module.init();
    const locks = module.get(LockService);
    await locks.withLock(key, async (lock) => {
      const write = async (value: string): Promise<boolean> => {
        const [clause] = store.guardTxn(lock);
        // A process that paused here would continue with this clause.
        return (
          await admin
            .if(...clause)
            .then(admin.put(balance).value(value))
            .commit()
        ).succeeded;
      };
      expect(await write('1')).toBe(true);
      const [clause] = store.guardTxn(lock);
      expect(await other.forceRelease(key)).toBe(true);
      const successor = await take(other, key);
      const late = await admin
        .if(...clause)
        .then(admin.put(balance).value('2'))
        .commit();
      expect(late.succeeded).toBe(false);
      expect(await admin.get(balance).string()).toBe('1');
      await successor.release();
    });
    await module.close();
    await admin.delete().key(balance).exec();
  });

  it('returns a clause per key, and throws different errors for a lost lock and a foreign one', async () => {
    const store = await open();
    const other = await open();
    const module = await Test.createTestingModule({ imports: [LockModule.forRoot({ store })] }).compile();
    await module.init();
    const locks = module.get(LockService);
    let kept: Parameters<EtcdLockStore['guardTxn']>[0] | undefined;
    await locks.withLock(['b', 'a'], (lock) => {
      kept = lock;
      const clauses = store.guardTxn(lock);
      expect(clauses.map(([name, ...rest]) => [name.split('/').length, ...rest])).toEqual([
        [4, 'Create', '==', expect.stringMatching(/^\d+$/)],
        [4, 'Create', '==', expect.stringMatching(/^\d+$/)],
      ]);
      const refused = { code: 'LOCK_OPTIONS', message: expect.stringContaining('belongs to another store') };
      expect(() => other.guardTxn(lock)).toThrow(expect.objectContaining(refused));
    });
    expect(() => store.guardTxn(kept!)).toThrow(expect.objectContaining({ code: 'LOCK_LOST' }));
    const hold = await take(store, key);
    const foreign = { keys: [key], fencingToken: (hold.fence! - 1n) << 10n, throwIfLost: () => undefined };
    expect(() => store.guardTxn(foreign)).toThrow(expect.objectContaining({ code: 'LOCK_OPTIONS' }));
    expect(() => store.guardTxn({ ...foreign, keys: ['c'] })).toThrow(
      expect.objectContaining({ code: 'LOCK_OPTIONS' }),
    );
    const own = { ...foreign, fencingToken: (hold.fence! << 10n) | 3n };
    expect(() => store.guardTxn(own)).not.toThrow();
    // The store's own state decides, whatever the lock reports.
    Object.defineProperty(hold, 'validUntil', { value: -Infinity });
    expect(() => store.guardTxn(own)).toThrow(expect.objectContaining({ code: 'LOCK_LOST' }));
    await module.close();
  });

  it('distinguishes a lost lock from a lock of another store type and from a value that is no lock', async () => {
    const store = await open();
    const memory = new TestEngine(memoryStore());
    ends.push(() => memory.close());
    await take(store, key);
    for (const lock of [await memory.acquire(key), await memory.acquire('another')]) {
      const refused = { code: 'LOCK_OPTIONS', message: expect.stringContaining('belongs to another store') };
      expect(() => store.guardTxn(asLock(lock))).toThrow(expect.objectContaining(refused));
    }
    for (const [wrong, shown] of [
      [{}, 'an object (Object)'],
      [undefined, 'undefined'],
      [key, "'a key'"],
    ] as const) {
      const refused = { code: 'LOCK_OPTIONS', message: expect.stringContaining(`the lock is ${shown}`) };
      expect(() => store.guardTxn(wrong as never)).toThrow(expect.objectContaining(refused));
    }
  });
});

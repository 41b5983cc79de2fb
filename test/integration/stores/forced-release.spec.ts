// An operator releases a lock on the page of one instance, while another instance holds it.
import { describe, expect, it, jest } from '@jest/globals';
import { Test } from '@nestjs/testing';
import request from 'supertest';
import { typeable } from '../../../lib/core/keys/index.js';
import { createLockService, LockModule, type AcquireOptions, type LockStore } from '../../../lib/index.js';
import { LockInspectorModule } from '../../../lib/inspector/index.js';
import type { LocksPage } from '../../../lib/inspector/inspector-state.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { newOwner, request as acquisition } from '../../support/stores/requests.js';
import { elapse, Gate, until } from '../../support/time.js';
import { onEveryStore } from './every-store.js';
import { PATIENT } from './tls-cases.js';

/** Its first renewal comes long after the timeout of a test. */
const LONG = { ttl: '10m', wait: '10m' } as const;
/** Less than the 10 s after which etcd checks its entries anyway. */
const SOON_MS = 7_000;

const cleanUps = useCleanUps();

async function startPage(store: LockStore, showKeys = false) {
  const inspector = LockInspectorModule.forRoot({ guard: { canActivate: () => true }, showKeys });
  const imports = [LockModule.forRoot({ store }), inspector];
  const app = (await Test.createTestingModule({ imports }).setLogger(silent).compile()).createNestApplication();
  cleanUps.push(() => app.close());
  await app.listen(0, '127.0.0.1');
  const post = (path: string, body: object) =>
    request(app.getHttpServer()).post(`/locks/${path}`).set('sec-fetch-site', 'same-origin').send(body);
  const search = async (prefix: string) => ((await post('state', { prefix })).body.locks as LocksPage).rows;
  return {
    search,
    select: async (key: string) => (await search(key))[0]!,
    release: async (key: string, { acquisitions }: LocksPage['rows'][number]) =>
      (await post('release', { store: 'default', key, acquisitions })).body.outcome as string,
  };
}

function onStore(name: string, create: () => LockStore): void {
  async function setUp(showKeys?: boolean) {
    const store = create();
    const locks = await createLockService({ store: create(), logger: false, shutdownTimeout: 0 });
    cleanUps.push(() => locks.close());
    const page = await startPage(store, showKeys);
    const key = `order:${newOwner()}`;
    return {
      store,
      page,
      key,
      acquire: (options?: AcquireOptions, which = key) => locks.acquire(which, { ...LONG, ...options }),
    };
  }

  describe(`a release in the inspector on ${name}`, () => {
    it('is refused for another key of the same process, and for its next call', async () => {
      const { page, key, acquire } = await setUp();
      const [first, invoice] = [await acquire(), await acquire({}, `invoice:${key}`)];
      const row = await page.select(key);
      expect(await page.release(invoice.key, row)).toBe('other');
      await first.release();
      const next = await acquire();
      expect(await page.release(key, row)).toBe('other');
      expect([await invoice.release(), await next.release()]).toEqual([true, true]);
    });

    it('leaves a successor alone if it reaches the store late', async () => {
      const { store, page, key, acquire } = await setUp();
      const first = await acquire();
      const [gate, forceRelease] = [new Gate(), store.forceRelease.bind(store)];
      jest.spyOn(store, 'forceRelease').mockImplementation((...args) => gate.pass().then(() => forceRelease(...args)));
      const outcome = page.release(key, await page.select(key));
      await gate.reached;
      await first.release();
      const next = await acquire();
      gate.open();
      expect(await outcome).toBe('ended');
      expect(await next.release()).toBe(true);
    });

    it('has the same row on each instance, whose ID is not derived from the hidden key alone', async () => {
      const { store, page, key, acquire } = await setUp();
      await acquire();
      const { id } = await page.select(key);
      expect((await (await startPage(create())).select(key)).id).toBe(id);
      if (name === 'memory') return;
      expect(await store.forceRelease('<tick>:<inspector>:secret')).toBe(true);
      expect((await (await startPage(create())).select(key)).id).not.toBe(id);
    });

    if (create().list) {
      const cuts = ['PostgreSQL', 'MySQL', 'etcd', 'ZooKeeper'].includes(name);
      it.each([
        ['is long', 'x'.repeat(1_500), (key: string) => key.slice(0, 1_000), cuts],
        ['has a NUL', '\0', (key: string) => key.replace('\0', '\u{FFFD}'), ['PostgreSQL', 'MySQL'].includes(name)],
      ])('tells a key that %s from the key that a listing may turn it into', async (_, end, listed, isPartial) => {
        const { store, page, key: prefix, acquire } = await setUp(true);
        const [key, twin] = [prefix + end, listed(prefix + end)];
        const [lock, other] = [await acquire({}, key), await acquire({}, twin)];
        const rows = await page.search(prefix);
        const whole = await page.select(key);
        const row = rows.find(({ acquisitions }) => acquisitions![0] === whole.acquisitions![0])!;
        expect(whole).toMatchObject({ name: typeable(key), isPartial: false });
        expect(rows.map((each) => each.isPartial)).toEqual(rows.map((each) => isPartial && each === row));
        expect(new Set(rows.map(({ id }) => id)).size).toBe(2);
        expect(await page.release(twin, row)).toBe('other');
        expect(await page.release(typeable(key), row)).toBe('released');
        expect([await store.inspect(lock.key), await other.release()]).toEqual([undefined, true]);
      });
    }

    const modes = create().modes.includes('permits') ? [{}, { permits: 2 }] : [{}];
    it.each(modes)("frees the key for a waiter in the holder's process, with %j", async (mode) => {
      const { page, key, acquire } = await setUp();
      const holders = [await acquire(mode), ...('permits' in mode ? [await acquire(mode)] : [])];
      const waiter = acquire({ ...mode, wait: SOON_MS + 1_000 });
      const row = await page.select(key);
      expect(row.waiting).toEqual({ calls: 0, isExact: false });
      // Served by another instance than the row.
      expect(await (await startPage(create())).release(key, row)).toBe('released');
      expect((await waiter).held).toBe(true);
      await until(() => holders.every(({ signal }) => signal.aborted), SOON_MS);
    });

    if (create().notifiesHolders) {
      it('notifies a holder that has no waiters', async () => {
        const { page, key, acquire } = await setUp();
        const { signal } = await acquire();
        await elapse(200);
        expect(await page.release(key, await page.select(key))).toBe('released');
        await until(() => signal.aborted, SOON_MS);
        expect(signal.reason).toMatchObject({ code: 'LOCK_LOST' });
      });
    }
  });
}

const { redisUrl } = await onEveryStore(onStore);

if (redisUrl !== undefined) {
  it('Redis does not count the waiter of a dead process', async () => {
    const [dead, alive] = [1, 2].map(() => redisStore({ url: redisUrl, pollInterval: '200ms', ...PATIENT }));
    cleanUps.push(() => alive!.close());
    await Promise.all([dead!.open(), alive!.open()]);
    await alive!.acquire(acquisition('key', { ttl: 60_000 }));
    for (const each of [dead, alive]) each!.acquire(acquisition('key', { wait: true })).catch(() => undefined);
    const waiters = async () => (await alive!.inspect('key'))?.waiters;
    await until(async () => (await waiters()) === 2);
    await dead!.close();
    await until(async () => (await waiters()) !== 2);
    expect(await waiters()).toBe(1);
  });
}

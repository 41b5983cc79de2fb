import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import Database from 'better-sqlite3';
import { Redis } from 'ioredis';
import mysql from 'mysql2/promise';
import {
  EXCLUSIVE,
  modeOf,
  SHARED,
  type LockMode,
  type LockStore,
  type QueueStatus,
  type StoreHold,
} from '../../../lib/core/contract/index.js';
import { within } from '../../../lib/core/deadline.js';
import { DEFAULT_HAND_OFF } from '../../../lib/core/engine/holding/hand-off.js';
import { LockEngine } from '../../../lib/core/engine/lock-engine.js';
import { ownerToken } from '../../../lib/core/engine/backend/owner-token.js';
import { LockStoreError } from '../../../lib/core/errors/index.js';
import { DEFAULT_LOCK_OPTIONS } from '../../../lib/core/options/index.js';
import { LockRuntime } from '../../../lib/core/runtime/lock-runtime.js';
import { LockService } from '../../../lib/index.js';
import { EtcdDialect } from '../../../lib/stores/coordination/etcd/etcd-dialect.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { ZookeeperDialect } from '../../../lib/stores/coordination/zookeeper/zookeeper-dialect.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import type { Ticket } from '../../../lib/stores/sql/locks/lock-table.js';
import { ServerTable } from '../../../lib/stores/sql/locks/server-table.js';
import { mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { SqliteTable } from '../../../lib/stores/sql/sqlite/sqlite-table.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { failureOf } from '../../support/failure.js';
import { EtcdBackend } from '../../support/stores/etcd-backend.js';
import { MysqlBackend } from '../../support/stores/mysql-backend.js';
import { PostgresBackend } from '../../support/stores/postgres-backend.js';
import { RedisBackend } from '../../support/stores/redis/redis-backend.js';
import { request as attempt, take } from '../../support/stores/requests.js';
import { SqliteBackend } from '../../support/stores/sqlite-backend.js';
import type { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import { ZookeeperBackend } from '../../support/stores/zookeeper-backend.js';
import { until } from '../../support/time.js';
import { HOUR } from './sql/sql-fixture.js';

const PROCESSES = 3;
/** The entries that the processes may have in the queue of one key, for one mode. */
const MAX_ENTRIES = 8 * PROCESSES;
const WAIT = 90_000;
const TTL = 120_000;
// A stalled machine must not look like an outage.
const PATIENT = { commandTimeout: '60s', connectTimeout: '60s' } as const;

jest.setTimeout(120_000);

interface Backend {
  readonly proxy?: TcpProxy;
  stop(): unknown;
}

const closers: (() => unknown)[] = [];

async function closeAll(): Promise<void> {
  jest.restoreAllMocks();
  await Promise.all(closers.splice(0).map(async (close) => close()));
}

/** Starts a server for the enclosing `describe`. */
function useBackend<B extends Backend>(start: () => B | Promise<B>): () => B {
  let backend: B;
  beforeAll(async () => {
    backend = await start();
  });
  afterEach(async () => {
    if (backend.proxy) backend.proxy.roundTrip = 0;
    backend.proxy?.heal();
    await closeAll();
  });
  afterAll(async () => {
    await backend.stop();
  });
  return () => backend;
}

async function opened(store: LockStore): Promise<LockStore> {
  closers.push(() => store.close());
  await store.open();
  return store;
}

const isQueued = (status: QueueStatus): boolean => status.kind === 'contended' && status.queued !== false;

/** Requests a key from a store. `queued` resolves when the request has its position in the queue. */
function request(store: LockStore, key: string, mode: LockMode): { queued: Promise<void>; hold: Promise<StoreHold> } {
  let onQueued!: () => void;
  const queued = new Promise<void>((resolve) => (onQueued = resolve));
  const result = store.acquire({
    ...{ key, mode, owner: ownerToken(), label: 'test', ttl: TTL, wait: true, signal: new AbortController().signal },
    onStatus: (status) => {
      if (isQueued(status)) onQueued();
    },
  });
  const hold = result.then((outcome) => (outcome.acquired ? outcome.hold : Promise.reject(new Error('refused'))));
  // Requests that still wait at the end of a test are rejected by close().
  hold.catch(() => undefined);
  return { queued, hold };
}

const times = <T>(length: number, make: (index: number) => T): T[] => Array.from({ length }, (_, index) => make(index));

/** Returns a function that spreads callers over the processes. */
async function startProcesses(
  { proxy }: Backend,
  createStore: () => LockStore,
  roundTrip = 0,
  max = DEFAULT_HAND_OFF.max,
): Promise<(caller: number) => LockService> {
  const services: LockService[] = [];
  for (let index = 0; index < PROCESSES; index += 1) {
    const stores = new Map([['default', createStore()]]);
    const engine = new LockEngine({ stores, label: `process ${index}`, handOff: { ...DEFAULT_HAND_OFF, max } });
    closers.push(() => engine.close(0));
    const service = new LockService(
      new LockRuntime(engine, { ...DEFAULT_LOCK_OPTIONS, store: 'default', wait: WAIT, ttl: TTL }),
    );
    await service.withLock(ownerToken(), () => undefined);
    services.push(service);
  }
  if (proxy) proxy.roundTrip = roundTrip;
  return (caller) => services[caller % PROCESSES]!;
}

/** Takes all permits of a key, and makes `waiters` more callers wait for one. */
async function startBacklog(processOf: (caller: number) => LockService, permits: number, waiters: number) {
  const key = ownerToken();
  const holders = await Promise.all(times(permits, (index) => processOf(index).acquire(key, { permits })));
  const calls = times(waiters, (index) => processOf(index).withLock(key, { permits }, () => undefined));
  // Calls that still wait at the end of a test are rejected by close().
  for (const call of calls) call.catch(() => undefined);
  const entries = async (): Promise<number> => (await processOf(0).inspect(key))?.waiters ?? 0;
  await until(async () => (await entries()) >= MAX_ENTRIES);
  return { holders, calls, entries };
}

/** Defines the tests in which the callers of several processes load one key. */
function servesEveryCaller(backend: () => Backend, createStore: () => LockStore): void {
  async function expectServed(calls: readonly Promise<unknown>[]): Promise<void> {
    const outcomes = await Promise.allSettled(calls);
    expect(outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? String(outcome.reason) : []))).toEqual([]);
  }

  it('queues 8 requests for each process with a backlog of permits, and serves the whole backlog', async () => {
    const { holders, calls, entries } = await startBacklog(await startProcesses(backend(), createStore), 30, 90);
    // On etcd and ZooKeeper, an attempt that does not queue has an entry for a moment.
    await until(async () => (await entries()) === MAX_ENTRIES);
    await sleep(200);
    await until(async () => (await entries()) === MAX_ENTRIES);
    await expectServed([...holders.map((holder) => holder.release()), ...calls]);
  });

  describe.each([
    ['with hand-off', DEFAULT_HAND_OFF.max],
    ['without hand-off', 0],
  ])('%s', (_, max) => {
    it('serves a stream of readers and a writer over a slow network', async () => {
      const processOf = await startProcesses(backend(), createStore, 20, max);
      const key = ownerToken();
      let readers = 0;
      let isWriting = false;
      const read = async (): Promise<void> => {
        readers += 1;
        expect(isWriting).toBe(false);
        await sleep(10);
        readers -= 1;
      };
      const write = async (): Promise<void> => {
        isWriting = true;
        expect(readers).toBe(0);
        await sleep(10);
        isWriting = false;
      };
      await expectServed([
        ...times(75, (index) =>
          sleep((index * 1_000) / 150).then(() => processOf(index).withLock(key, { mode: 'shared' }, read)),
        ),
        sleep(150).then(() => processOf(0).withLock(key, write)),
      ]);
    });

    it('serves 200 readers at once over a slow network', async () => {
      const processOf = await startProcesses(backend(), createStore, 20, max);
      const key = ownerToken();
      await expectServed(times(200, (index) => processOf(index).withLock(key, { mode: 'shared' }, () => sleep(10))));
    });

    it('serves many callers with 5 permits', async () => {
      const processOf = await startProcesses(backend(), createStore, 0, max);
      const key = ownerToken();
      let holders = 0;
      const work = async (): Promise<void> => {
        holders += 1;
        expect(holders).toBeLessThanOrEqual(5);
        await sleep(10);
        holders -= 1;
      };
      await expectServed(times(60, (index) => processOf(index).withLock(key, { permits: 5 }, work)));
    });
  });
}

/**
 * Defines the tests of a lock table. `table` is the prototype that its statements go through.
 *
 * @param setLastToken makes the table continue after a token
 */
function batchesChanges(
  createStore: () => LockStore,
  setLastToken: (token: bigint) => unknown,
  table: {
    join(key: string, joiners: never): unknown;
    update(key: string, updates: never, priority: never): unknown;
    snapshot(key: string, priority: never, isWanted: never): unknown;
    enqueue: (key: string, tickets: readonly Ticket[], life: number, priority: never) => unknown;
  },
): void {
  it('joins, renews and releases many holders in one batch each, with a token for each holder', async () => {
    const store = await opened(createStore());
    const key = ownerToken();
    const first = await request(store, key, SHARED).hold;
    const [joins, updates] = [jest.spyOn(table, 'join'), jest.spyOn(table, 'update')];

    const holds = await Promise.all(times(200, () => request(store, key, SHARED).hold));
    expect(joins).toHaveBeenCalledTimes(1);
    const outcomes = await store.renew?.(holds.map((hold) => ({ hold, ttl: TTL })));
    expect(new Set(outcomes)).toEqual(new Set(['renewed']));
    expect(updates).toHaveBeenCalledTimes(1);
    expect(new Set(await Promise.all(holds.map((hold) => hold.release())))).toEqual(new Set([true]));
    expect(updates).toHaveBeenCalledTimes(2);

    await first.release();
    const writer = await request(store, key, EXCLUSIVE).hold;
    const fences = [first, ...holds, writer].map(({ fence }) => fence ?? 0n);
    expect(fences.filter((fence, index) => fence <= (fences[index - 1] ?? 0n))).toEqual([]);
  });

  it('gives the holders of a batch increasing tokens while the clock is behind the last token', async () => {
    const [store, key] = [await opened(createStore()), ownerToken()];
    const last = (await take(store, ownerToken())).fence! + BigInt(HOUR) * 1_000n;
    await setLastToken(last);
    const join = () => Promise.all(times(20, () => take(store, key, { mode: SHARED })));

    // The first batch finds the key free.
    const readers = [...(await join()), ...(await join())];
    await store.forceRelease(key);

    const fences = [...readers, await take(store, key)].map(({ fence }) => fence!);
    expect(fences.filter((fence, index) => fence <= (fences[index - 1] ?? last))).toEqual([]);
  });

  it('reports for each holder of a batch whether it was still one', async () => {
    const [store, key] = [await opened(createStore()), ownerToken()];
    const holds = await Promise.all(times(120, () => take(store, key, { mode: SHARED, ttl: TTL })));
    const isGone = (index: number): boolean => index % 7 === 0;
    await Promise.all(holds.filter((_, index) => isGone(index)).map((hold) => hold.release()));

    const outcomes = await store.renew?.(holds.map((hold, index) => ({ hold, ttl: (1 + (index % 2)) * HOUR })));
    expect(outcomes).toEqual(times(120, (index) => (isGone(index) ? 'lost' : 'renewed')));
    const { holders = [] } = (await store.inspect(key)) ?? {};
    expect(holders.map(({ owner, remaining = 0 }) => [owner, Math.round(remaining / HOUR)])).toEqual(
      holds.flatMap(({ owner }, index) => (isGone(index) ? [] : [[owner, 1 + (index % 2)]])),
    );
    expect(await Promise.all(holds.map((hold) => hold.release()))).toEqual(times(120, (index) => !isGone(index)));
    await take(store, key);
  });

  it.each<[string, LockMode, LockMode[], number]>([
    ['a writer', SHARED, [EXCLUSIVE], 0],
    ['a reader', modeOf(3), [SHARED], 0],
    ['a permit', SHARED, [modeOf(9)], 0],
    ['a smaller limit', modeOf(9), [modeOf(2)], 1],
    ['a larger limit', modeOf(3), [modeOf(9), modeOf(9)], 1],
    ['the same limit', modeOf(3), [modeOf(3)], 2],
    ['other readers', SHARED, [SHARED], 3],
  ])('admits only those that still fit if %s took the key after the snapshot', async (_, mode, rivals, fitting) => {
    const [store, other, key] = [await opened(createStore()), await opened(createStore()), ownerToken()];
    const { snapshot } = table;
    jest.spyOn(table, 'snapshot').mockImplementationOnce(async function (this: unknown, ...args) {
      const outdated: unknown = await snapshot.apply(this, args);
      for (const rival of rivals) await take(other, key, { mode: rival, ttl: TTL });
      return outdated;
    });

    const results = await Promise.all(times(3, () => store.acquire(attempt(key, { mode, ttl: TTL }))));

    expect(results.map(({ acquired }) => acquired)).toEqual(times(3, (index) => index < fitting));
    expect((await store.inspect(key))?.holders?.length ?? 1).toBe(rivals.length + fitting);
  });

  it('extends the lease of a reader that retries', async () => {
    const [store, key] = [await opened(createStore()), ownerToken()];
    const { owner } = await take(store, key, { mode: SHARED, ttl: TTL });
    await take(store, key, { mode: SHARED, ttl: HOUR, owner });

    expect((await store.inspect(key))?.remaining).toBeGreaterThan(TTL);
  });

  it.each([
    ['hold', 'join', SHARED],
    ['ticket', 'enqueue', EXCLUSIVE],
  ] as const)('requests a clean-up for a reader whose %s was written without a reply', async (_, statement, mode) => {
    const [store, key, owner] = [await opened(createStore()), ownerToken(), ownerToken()];
    const other = await take(store, key, { mode });
    const write = table[statement] as (...args: unknown[]) => unknown;
    jest.spyOn(table, statement).mockImplementationOnce(async function (this: unknown, ...args: unknown[]) {
      await write.apply(this, args);
      throw new LockStoreError('no reply');
    });

    await expect(take(store, key, { mode: SHARED, owner, wait: true })).rejects.toMatchObject({ unsent: false });
    await store.abandon(key, owner);
    await other.release();
    await take(store, key);
  });

  it('queues many readers in one statement, and admits them together', async () => {
    const store = await opened(createStore());
    const key = ownerToken();
    const writer = await request(store, key, EXCLUSIVE).hold;
    const { enqueue } = table;
    // Tickets must outlive a stall of the machine.
    const enqueues = jest.spyOn(table, 'enqueue').mockImplementation(function (
      this: unknown,
      key,
      tickets,
      _,
      priority,
    ) {
      return enqueue.call(this, key, tickets, TTL, priority);
    });
    const joins = jest.spyOn(table, 'join');

    const readers = times(100, () => request(store, key, SHARED));
    await Promise.all(readers.map(({ queued }) => queued));
    expect(enqueues.mock.calls[0]?.[1]).toHaveLength(100);
    await writer.release();
    await Promise.all(readers.map(({ hold }) => hold));
    expect(joins.mock.calls.length).toBeLessThanOrEqual(5);
    expect((await store.inspect(key))?.waiters).toBe(0);
  });
}

/** Defines the tests of a process that is further from the server than those that keep a key busy. */
function servesDistantProcess(
  backend: () => Backend & { url: string; directUrl: string },
  storeAt: (url: string) => LockStore,
): void {
  it.each([
    ['a shared lock', SHARED],
    ['a permit', modeOf(5)],
    ['one of too few permits', modeOf(2)],
  ])('lets a distant process take, renew and release %s that others change all the time', async (_, mode) => {
    const [distant, key] = [await opened(storeAt(backend().url)), ownerToken()];
    const neighbours = await Promise.all(times(3, () => opened(storeAt(backend().directUrl))));
    const first = await take(distant, key, { mode, ttl: TTL });
    backend().proxy!.roundTrip = 100;
    let isBusy = true;
    const load = neighbours.map(async (store) => {
      while (isBusy) await (await request(store, key, mode).hold).release();
    });
    const steps: unknown[] = [];
    const work = async (): Promise<void> => {
      for (let hold = first; steps.length < 6; hold = await request(distant, key, mode).hold)
        steps.push(await distant.renew?.([{ hold, ttl: TTL }]), await hold.release());
    };

    try {
      await within(work(), 20_000, 'the distant process');
    } finally {
      isBusy = false;
      await Promise.all(load);
    }
    expect(steps).toEqual(times(3, () => [['renewed'], true]).flat());
  });
}

/** Defines the tests of a lock table behind a pool. Its tickets must not expire during a test. */
function withdrawsOnBusyPool(createStore: () => LockStore): void {
  describe.each([
    ['a shared lock', SHARED],
    ['a permit', modeOf(2)],
  ])('while other calls keep the pool busy, a wait for %s', (_, mode) => {
    it.each([
      ['in the queue', false],
      ['while its ticket is written', true],
    ])('that is cancelled %s removes its ticket', async (_, cancelsEarly) => {
      const [idle, busy] = [await opened(createStore()), await opened(createStore())];
      const [key, owner, wait] = [ownerToken(), ownerToken(), new AbortController()];
      await take(idle, key, { ttl: TTL });
      const tickets = async () => (await idle.inspect(key))?.waiters;
      const { enqueue } = ServerTable.prototype;
      const ticketsAfterEnqueue: unknown[] = [];
      jest.spyOn(ServerTable.prototype, 'enqueue').mockImplementation(async function (this: ServerTable, ...args) {
        if (cancelsEarly) wait.abort();
        await enqueue.apply(this, args);
        ticketsAfterEnqueue.push(await tickets());
      });
      let isLoaded = true;
      const load = times(50, async () => {
        while (isLoaded) await busy.inspect('other');
      });

      const onStatus = (status: QueueStatus): void => {
        if (isQueued(status)) wait.abort();
      };
      await failureOf(take(busy, key, { mode, owner, wait: true, signal: wait.signal, onStatus }));
      const abandoned = busy.abandon(key, owner);
      try {
        expect(ticketsAfterEnqueue).toEqual([1]);
        await until(async () => (await tickets()) === 0);
      } finally {
        isLoaded = false;
        await Promise.all([...load, abandoned]);
      }
    });
  });

  describe('a first attempt for a shared lock', () => {
    /** Starts an attempt on a held key, calls `interrupt` when its ticket is written, and returns its error. */
    async function interrupted(signal: AbortSignal, interrupt: () => void): Promise<Error> {
      const [store, key] = [await opened(createStore()), ownerToken()];
      await take(store, key, { ttl: TTL });
      const { enqueue } = ServerTable.prototype;
      jest.spyOn(ServerTable.prototype, 'enqueue').mockImplementationOnce(async function (this: ServerTable, ...args) {
        await enqueue.apply(this, args);
        interrupt();
      });
      return failureOf(take(store, key, { mode: SHARED, wait: true, signal }));
    }

    it('that is cancelled removes its ticket with one statement', async () => {
      const [wait, dequeues] = [new AbortController(), jest.spyOn(ServerTable.prototype, 'dequeue')];
      await interrupted(wait.signal, () => wait.abort());
      expect(dequeues).toHaveBeenCalledTimes(1);
    });

    it('that fails keeps its ticket, so that the retry keeps its position', async () => {
      const dequeues = jest.spyOn(ServerTable.prototype, 'dequeue');
      const error = await interrupted(new AbortController().signal, () => {
        throw new LockStoreError('no reply');
      });
      expect(error.message).toBe('no reply');
      expect(dequeues).not.toHaveBeenCalled();
    });

    it('that is cancelled before it has a ticket removes none', async () => {
      const [store, dequeues] = [await opened(createStore()), jest.spyOn(ServerTable.prototype, 'dequeue')];
      await failureOf(take(store, ownerToken(), { mode: SHARED, wait: true, signal: AbortSignal.abort() }));
      expect(dequeues).not.toHaveBeenCalled();
    });
  });
}

/** Defines the tests of a store with a queue of entries. */
function watchesFewEntries(createStore: () => LockStore, dialect: { watch(...args: never[]): unknown }): void {
  it('watches only the writer for the readers behind it', async () => {
    const store = await opened(createStore());
    const key = ownerToken();
    const writer = await request(store, key, EXCLUSIVE).hold;
    const watches = jest.spyOn(dialect, 'watch');
    const readers = times(30, () => request(store, key, SHARED));
    await Promise.all(readers.map(({ queued }) => queued));
    await writer.release();
    await Promise.all(readers.map(({ hold }) => hold));
    expect(watches).toHaveBeenCalledTimes(1);
  });

  it('watches each entry of a queue for permits once', async () => {
    const store = await opened(createStore());
    const key = ownerToken();
    const holds = await Promise.all(times(3, () => request(store, key, modeOf(3)).hold));
    const watches = jest.spyOn(dialect, 'watch');
    const waiters = times(30, () => request(store, key, modeOf(3)));
    await Promise.all(waiters.map(({ queued }) => queued));
    expect(watches.mock.calls.length).toBeLessThan(holds.length + waiters.length);
    await Promise.all([
      ...holds.map((hold) => hold.release()),
      ...waiters.map(async ({ hold }) => (await hold).release()),
    ]);
  });
}

describe('memory', () => {
  const backend = useBackend(() => ({ stop: () => undefined }));
  const store = memoryStore();
  // One engine's shutdown must not close the store of the others.
  const view = new Proxy(store, {
    get: (target, name) => {
      const value: unknown = name === 'close' ? () => Promise.resolve() : Reflect.get(target, name);
      return typeof value === 'function' ? (value.bind(target) as unknown) : value;
    },
  });
  afterAll(() => store.close());
  servesEveryCaller(backend, () => view);
});

if (hasServer('redis')) {
  describe('redis', () => {
    const backend = useBackend(() => RedisBackend.start());
    servesEveryCaller(backend, () => redisStore({ url: backend().url, ...PATIENT }));

    /** Returns how often the server runs each command during `work`, including the commands of scripts. */
    async function countCommands(work: () => Promise<unknown>): Promise<(command: string) => number> {
      const admin = new Redis(backend().directUrl);
      closers.push(() => admin.disconnect());
      const before = await admin.info('commandstats');
      await work();
      const after = await admin.info('commandstats');
      const calls = (stats: string, command: string) =>
        Number(stats.match(`cmdstat_${command}:calls=(\\d+)`)?.[1] ?? 0);
      return (command) => calls(after, command) - calls(before, command);
    }

    it('polls for a backlog of 450 callers as it does for 24', async () => {
      const pollInterval = 500;
      const createStore = () => redisStore({ url: backend().url, ...PATIENT, pollInterval });
      const { entries } = await startBacklog(await startProcesses(backend(), createStore), 100, 450);
      const start = performance.now();
      const count = await countCommands(() => sleep(2 * pollInterval));
      // Each poll reads the queue once, and its interval has a jitter of 25%.
      const polls = MAX_ENTRIES * (1 + (performance.now() - start) / (0.75 * pollInterval));
      expect(count('lrange')).toBeLessThanOrEqual(polls);
      expect(await entries()).toBe(MAX_ENTRIES);
    });

    it('reads the holders of a key once to renew all of its leases', async () => {
      const store = await opened(redisStore({ url: backend().url, ...PATIENT }));
      const keys = [ownerToken(), ownerToken()];
      const holds = await Promise.all(times(100, (index) => take(store, keys[index % 2]!, { mode: SHARED, ttl: TTL })));
      await holds[2]!.release();

      const count = await countCommands(async () => {
        const outcomes = await store.renew!(holds.map((hold, index) => ({ hold, ttl: index === 1 ? 2 * HOUR : HOUR })));
        expect(outcomes).toEqual(holds.map((_, index) => (index === 2 ? 'lost' : 'renewed')));
      });
      expect(count('hgetall')).toBe(keys.length);
      const { holders = [] } = (await store.inspect(keys[1]!)) ?? {};
      expect(holders.map(({ remaining = 0 }) => Math.round(remaining / HOUR))).toEqual([2, ...times(49, () => 1)]);
    });

    it.each([
      ['readers', SHARED],
      ['permits', modeOf(3)],
    ])('admits all %s that fit without waiting for the first to join', async (_, mode) => {
      const options = { ...PATIENT, reservationTtl: '10m', pollInterval: '10m' } as const;
      const stalled = await opened(redisStore({ url: backend().url, ...options }));
      const store = await opened(redisStore({ url: backend().directUrl, ...options }));
      const key = ownerToken();
      const writer = await request(store, key, EXCLUSIVE).hold;
      const waiters = [];
      for (const each of [stalled, store, store]) {
        const waiter = request(each, key, mode);
        await waiter.queued;
        waiters.push(waiter.hold);
      }
      backend().proxy.blackHole();
      await writer.release();
      await Promise.all(waiters.slice(1));

      // The room of the stalled waiter is kept for it.
      const late = request(store, key, mode);
      await (mode === SHARED ? late.hold : late.queued);
      backend().proxy.heal();
      await waiters[0];
    });
  });
}

if (hasServer('postgres')) {
  describe('postgres', () => {
    const backend = useBackend(() => PostgresBackend.start());
    const createStore = (): LockStore => postgresStore({ connection: backend().url, ...PATIENT });
    const setLastToken = (token: bigint) => backend().query(`SELECT setval('distributed_lock_fence', ${token})`);
    servesEveryCaller(backend, createStore);
    batchesChanges(createStore, setLastToken, ServerTable.prototype);
    servesDistantProcess(backend, (connection) => postgresStore({ connection, ...PATIENT }));
    withdrawsOnBusyPool(() => postgresStore({ connection: backend().url, ...PATIENT, pollInterval: '1m' }));
  });
}

if (hasServer('mysql')) {
  describe('mysql', () => {
    const backend = useBackend(() => MysqlBackend.start());
    const createStore = (): LockStore => mysqlStore({ connection: backend().url, ...PATIENT });
    const setLastToken = async (token: bigint) => {
      const admin = await mysql.createConnection(backend().directUrl);
      await admin.query(`ALTER TABLE distributed_lock AUTO_INCREMENT = ${token + 1n}`).finally(() => admin.end());
    };
    servesEveryCaller(backend, createStore);
    batchesChanges(createStore, setLastToken, ServerTable.prototype);
    servesDistantProcess(backend, (connection) => mysqlStore({ connection, ...PATIENT }));
    withdrawsOnBusyPool(() => mysqlStore({ connection: backend().url, ...PATIENT, pollInterval: '1m' }));

    it('neither counts the ticket of a new holder, nor leaves it behind at the release', async () => {
      const [store, key] = [await opened(createStore()), ownerToken()];
      const { dequeue } = ServerTable.prototype;
      jest.spyOn(ServerTable.prototype, 'dequeue').mockImplementation(async function (this: ServerTable, ...args) {
        await sleep(300);
        return dequeue.apply(this, args);
      });
      const writer = await take(store, key);
      const waiter = request(store, key, modeOf(2));
      await waiter.queued;
      await writer.release();
      const hold = await waiter.hold;

      expect((await store.inspect(key))?.waiters).toBe(0);
      await hold.release();
      await take(store, key);
    });
  });
}

describe('sqlite', () => {
  const backend = useBackend(() => new SqliteBackend());
  const createStore = (): LockStore => sqliteStore({ filename: backend().filename });
  const setLastToken = (token: bigint) =>
    new Database(backend().filename).exec(`UPDATE distributed_lock_fence SET last = ${token}`).close();
  servesEveryCaller(backend, createStore);
  batchesChanges(createStore, setLastToken, SqliteTable.prototype);
});

if (hasServer('etcd')) {
  describe('etcd', () => {
    const backend = useBackend(() => EtcdBackend.start());
    const createStore = (): LockStore => etcdStore({ hosts: backend().url, ...PATIENT });
    servesEveryCaller(backend, createStore);
    watchesFewEntries(createStore, EtcdDialect.prototype);
  });
}

if (hasServer('zookeeper')) {
  describe('zookeeper', () => {
    const backend = useBackend(() => ZookeeperBackend.start());
    const createStore = (): LockStore => zookeeperStore({ connectionString: backend().url, ...PATIENT });
    servesEveryCaller(backend, createStore);
    watchesFewEntries(createStore, ZookeeperDialect.prototype);
  });
}

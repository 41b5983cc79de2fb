// The rules of the wait for a store at start-up. test/integration/module/startup.spec.ts applies them to real servers.
import { describe, expect, it, jest } from '@jest/globals';
import { Logger, type LoggerService, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import type { RetryListener } from '../../../lib/core/contract/index.js';
import { LockStoreError } from '../../../lib/core/errors/index.js';
import {
  IdempotencyModule,
  IdempotencyService,
  type IdempotencyModuleOptions,
} from '../../../lib/idempotency/index.js';
import { createLockService, LockModule, LockOptionsError, type LockModuleOptions } from '../../../lib/index.js';
import { provideIdempotencyStore } from '../../../lib/integrations/nestjs-idempotency/index.js';
import { lockStoreOf, provideLockStore } from '../../../lib/integrations/nestjs-locks/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { failureOf } from '../../support/failure.js';
import { ErrorLog } from '../../support/nest/application.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();
const cleanUps = useCleanUps();

const REFUSED = new LockStoreError('connect ECONNREFUSED');
const WRONG_PASSWORD = new LockStoreError('wrong password', { retryable: false });

/** Decides the attempts to open its stores. Times are in ms since its creation. */
class Server {
  readonly attempts: number[] = [];
  closedStores = 0;
  readonly #createdAt = performance.now();

  /** @param duration how long each attempt takes */
  constructor(
    public upAt = Infinity,
    private readonly failure: Error = REFUSED,
    private readonly duration = 0,
  ) {}

  get now(): number {
    return performance.now() - this.#createdAt;
  }

  locks() {
    return Object.assign(memoryStore(), this.#methods);
  }

  records() {
    return Object.assign(memoryRecords(), this.#methods);
  }

  get #methods() {
    return {
      open: (onRetry?: RetryListener) => this.open(onRetry),
      close: () => Promise.resolve(void (this.closedStores += 1)),
    };
  }

  protected async open(_onRetry?: RetryListener): Promise<void> {
    this.attempts.push(this.now);
    if (this.duration > 0) await elapse(this.duration);
    if (this.now < this.upAt) throw this.failure;
  }
}

/** A server whose client retries by itself, every 100 ms, within an attempt that never fails. */
class RetriedServer extends Server {
  constructor(
    upAt: number,
    private readonly report: Parameters<RetryListener> = [REFUSED],
  ) {
    super(upAt);
  }

  protected override async open(onRetry?: RetryListener): Promise<void> {
    while (this.now < this.upAt && this.closedStores === 0) {
      onRetry?.(...this.report);
      await elapse(100);
    }
  }
}

class Registry {
  registerSource(): void {}
}

type Options = Pick<LockModuleOptions, 'startupTimeout' | 'lazyConnect'>;
type Start = (server: Server, logger: LoggerService, options?: Options, other?: Server) => Promise<unknown>;

async function create(metadata: ModuleMetadata, logger: LoggerService = new ErrorLog()) {
  const app = (await Test.createTestingModule(metadata).setLogger(logger).compile()).createNestApplication();
  cleanUps.push(() => app.close());
  return app;
}

const init = async (metadata: ModuleMetadata, logger?: LoggerService) => (await create(metadata, logger)).init();

const storesOf = (server: Server, other?: Server) => ({
  default: server.locks(),
  ...(other && { other: other.locks() }),
});

const CONFIGURABLE: Record<string, Start> = {
  LockModule: (server, logger, options, other) =>
    init({ imports: [LockModule.forRoot({ stores: storesOf(server, other), ...options })] }, logger),
  IdempotencyModule: (server, logger, options, other) => {
    const records = { default: server.records(), ...(other && { other: other.records() }) };
    return init({ imports: [IdempotencyModule.forRoot({ records, ...options })] }, logger);
  },
  'createLockService()': async (server, logger, options, other) => {
    const locks = await createLockService({ stores: storesOf(server, other), logger, ...options });
    cleanUps.push(() => locks.close());
  },
};

const ADAPTERS: Record<string, Start> = {
  'provideLockStore()': (server, logger) =>
    init({ providers: [Registry, provideLockStore(Registry, server.locks())] }, logger),
  'provideIdempotencyStore()': (server, logger) =>
    init({ providers: [Registry, provideIdempotencyStore(Registry, server.records())] }, logger),
};

async function expectNoFurtherAttempt(server: Server): Promise<void> {
  const before = [...server.attempts];
  await elapse(60_000);
  expect(server.attempts).toEqual(before);
}

describe.each(Object.entries({ ...CONFIGURABLE, ...ADAPTERS }))('the start-up of %s', (_, start) => {
  it.each([1, 12_000, 29_999])('ends soon after a server that is %d ms late', async (delay) => {
    const server = new Server(delay);
    await start(server, new ErrorLog());
    expect(server.now).toBeGreaterThanOrEqual(delay);
    expect(server.now).toBeLessThanOrEqual(delay + 1_250);
    await expectNoFurtherAttempt(server);
  });

  it('logs no tentative failure, and does not fail with one', async () => {
    const log = new ErrorLog();
    await start(new RetriedServer(40_000, [REFUSED, { tentative: true }]), log);
    expect(log.errors).toEqual([]);
  });

  it.each([
    { failure: REFUSED, after: 30_000 },
    { failure: WRONG_PASSWORD, after: 0 },
  ])(
    'closes a store that reports "$failure.message" within an attempt, after $after ms',
    async ({ failure, after }) => {
      const server = new RetriedServer(60_000, [failure]);
      await expect(start(server, new ErrorLog())).rejects.toBe(failure);
      expect([server.now, server.closedStores]).toEqual([after, 1]);
    },
  );

  it("fails with the store's error after 30 s, without flooding the server", async () => {
    const server = new Server();
    await expect(start(server, new ErrorLog())).rejects.toBe(REFUSED);
    expect(server.now).toBeCloseTo(30_000, -1);
    expect(server.attempts.length).toBeLessThan(50);
    await expectNoFurtherAttempt(server);
  });

  it.each([
    ['that ends an attempt', () => new Server()],
    ['within an attempt', () => new RetriedServer(60_000)],
  ])('logs the first failure %s at once as an error, and then one every few seconds', async (_, create) => {
    const [server, log, times] = [create(), new ErrorLog(), [] as number[]];
    const error = jest.spyOn(log, 'error').mockImplementation(() => void times.push(server.now));
    await failureOf(start(server, log));
    expect(error.mock.calls[0]![0]).toMatch(/\(memory\) could not be opened.* 30 s \(startupTimeout\).*ECONNREFUSED/);
    expect(times[0]).toBe(0);
    const gaps = [...times.slice(1), 30_000].map((time, index) => time - times[index]!);
    expect(Math.min(...gaps.slice(0, -1))).toBeGreaterThanOrEqual(2_000);
    expect(Math.max(...gaps)).toBeLessThanOrEqual(5_000);
  });

  it.each([WRONG_PASSWORD, new LockOptionsError('no driver')])('fails at once with "$message"', async (failure) => {
    const [server, log] = [new Server(Infinity, failure), new ErrorLog()];
    await expect(start(server, log)).rejects.toBe(failure);
    expect([server.now, server.attempts, log.errors]).toEqual([0, [0], []]);
  });
});

describe.each(Object.entries(CONFIGURABLE))('the options of %s', (_, start) => {
  it('startupTimeout: 0 makes one attempt', async () => {
    const [server, log] = [new Server(1), new ErrorLog()];
    await expect(start(server, log, { startupTimeout: 0 })).rejects.toBe(REFUSED);
    expect([server.attempts, log.errors]).toEqual([[0], []]);
  });

  it('startupTimeout: 0 does not wait for the retries of a client', async () => {
    const server = new RetriedServer(1);
    await expect(start(server, new ErrorLog(), { startupTimeout: 0 })).rejects.toBe(REFUSED);
    expect(server.now).toBe(0);
  });

  it('no attempt begins after startupTimeout, but one that has begun may succeed', async () => {
    const failing = new Server(Infinity, REFUSED, 4_000);
    await expect(start(failing, new ErrorLog(), { startupTimeout: '5s' })).rejects.toBe(REFUSED);
    expect(failing.attempts).toHaveLength(2);
    await start(new Server(8_000, REFUSED, 4_000), new ErrorLog(), { startupTimeout: '5s' });
  });

  it('an invalid startupTimeout is refused', async () => {
    await expect(start(new Server(0), new ErrorLog(), { startupTimeout: -1 })).rejects.toThrow(/startupTimeout is -1/);
  });

  it('lazyConnect makes no attempt', async () => {
    const server = new Server();
    await start(server, new ErrorLog(), { lazyConnect: true });
    expect(server.attempts).toEqual([]);
  });

  it('several stores wait side by side, and only the late one is retried and named', async () => {
    const [ready, late, log] = [new Server(0), new Server(20_000), new ErrorLog()];
    await start(ready, log, {}, late);
    expect(ready.attempts).toEqual([0]);
    expect(late.now).toBeGreaterThanOrEqual(20_000);
    for (const line of log.errors) expect(line).toContain('The store "other"');
  });

  it.each([0, 4_000])('a wrong password ends the wait for another store (attempts of %d ms)', async (duration) => {
    const [down, log] = [new Server(Infinity, REFUSED, duration), new ErrorLog()];
    await expect(start(down, log, {}, new Server(Infinity, WRONG_PASSWORD, 2_000))).rejects.toBe(WRONG_PASSWORD);
    expect(down.now).toBe(2_000);
    const logged = [...log.errors];
    await expectNoFurtherAttempt(down);
    expect(log.errors).toEqual(logged);
  });
});

it.each([
  ['LockModule', (server: Server) => LockModule.forRoot({ store: server.locks() })],
  ['IdempotencyModule', (server: Server) => IdempotencyModule.forRoot({ records: server.records() })],
])('bufferLogs does not hold back the failures of %s', async (_, moduleOf) => {
  const logger = new ErrorLog();
  const options = { logger, bufferLogs: true, abortOnError: false };
  const starting = NestFactory.createApplicationContext(moduleOf(new Server(5_000)), options);
  cleanUps.push(async () => (await starting).close());
  await elapse(1_000);
  expect(logger.errors).toEqual([expect.stringContaining('ECONNREFUSED')]);
});

it('ignores a member of a cluster that goes on failing after the store has opened', async () => {
  let report: RetryListener | undefined;
  const store = Object.assign(memoryStore(), {
    open: (onRetry?: RetryListener) => Promise.resolve(void (report = onRetry)),
    acquire: () => elapse<never>(2_000),
  });
  const locks = await createLockService({ store, logger: false });
  cleanUps.push(() => locks.close());
  report!(REFUSED, { tentative: true });
  const error = await failureOf(locks.acquire('key', { wait: '1s' }));
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', detail: expect.stringContaining('did not respond') });
});

describe('close() ends the retries', () => {
  it('of IdempotencyModule', async () => {
    const server = new Server();
    const app = await create({ imports: [IdempotencyModule.forRoot({ records: server.records() })] });
    const starting = failureOf(app.init());
    await elapse(5_000);
    await app.close();
    expect(await starting).toMatchObject({ code: 'LOCK_SHUTDOWN' });
    expect(server.now).toBe(5_000);
    await expectNoFurtherAttempt(server);
  });

  it('of a lock store', async () => {
    Logger.overrideLogger(new ErrorLog());
    const server = new Server();
    const store = lockStoreOf(server.locks());
    const starting = failureOf(store.open());
    await elapse(5_000);
    await store.onApplicationShutdown();
    expect(await starting).toMatchObject({ code: 'LOCK_SHUTDOWN' });
    expect(server.now).toBe(5_000);
    await expectNoFurtherAttempt(server);
  });
});

it('an idempotent call that a provider makes before the records are open waits as the start-up does', async () => {
  const server = new Server(12_000);
  const early = {
    provide: 'early',
    inject: [IdempotencyService],
    useFactory: (idempotency: IdempotencyService) => idempotency.run('seed', { wait: 0 }, () => 'ran'),
  };
  const app = await init({ imports: [IdempotencyModule.forRoot({ records: server.records() })], providers: [early] });
  expect(app.get('early')).toBe('ran');
});

it('a start-up opens the records although an earlier call of a provider has given up', async () => {
  const server = new Server(40_000);
  const early = {
    provide: 'early',
    inject: [IdempotencyService],
    useFactory: (idempotency: IdempotencyService) => failureOf(idempotency.run('seed', () => 'ran')),
  };
  const app = await init({ imports: [IdempotencyModule.forRoot({ records: server.records() })], providers: [early] });
  expect(app.get('early')).toBe(REFUSED);
  expect(server.now).toBeGreaterThanOrEqual(40_000);
});

describe('IdempotencyModule with lazyConnect', () => {
  const callback = () => 'ran';

  async function lazily(records: IdempotencyModuleOptions['records'], log?: ErrorLog) {
    const app = await init({ imports: [IdempotencyModule.forRoot({ records, lazyConnect: true })] }, log);
    return { app, idempotency: app.get(IdempotencyService) };
  }

  it('opens a store once, for all of its first calls', async () => {
    const server = new Server(0, REFUSED, 100);
    const { idempotency } = await lazily(server.records());
    let runs = 0;
    await Promise.all(['a', 'a', 'b'].map((key) => idempotency.run(key, () => (runs += 1))));
    await idempotency.run('b', () => (runs += 1));
    expect([runs, server.attempts.length]).toEqual([2, 1]);
  });

  it('runs a call whose wait outlasts the outage', async () => {
    const { idempotency } = await lazily(new Server(12_000).records());
    expect(await idempotency.run('key', callback)).toBe('ran');
  });

  it.each([
    { wait: 0, failure: REFUSED, after: 0 },
    { wait: 2_000, failure: REFUSED, after: 2_000 },
    { wait: 2_000, failure: WRONG_PASSWORD, after: 0 },
  ])('fails a call with wait $wait and "$failure.message" after $after ms', async ({ wait, failure, after }) => {
    const [server, log] = [new Server(Infinity, failure), new ErrorLog()];
    const records = server.records();
    const requests = [jest.spyOn(records, 'acquire'), jest.spyOn(records, 'release')];
    const { idempotency } = await lazily(records, log);
    const error = await failureOf(idempotency.run('key', { wait }, callback));
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause: failure });
    expect(server.now).toBe(after);
    expect(log.warnings).toContainEqual(expect.stringContaining(failure.message));
    await expectNoFurtherAttempt(server);
    for (const request of requests) expect(request).not.toHaveBeenCalled();

    server.upAt = 0;
    expect(await idempotency.run('key', callback)).toBe('ran');
  });

  it('ends a wait that is shorter than an attempt, with the reason of the previous attempt', async () => {
    const server = new Server(Infinity, REFUSED, 5_000);
    const { idempotency } = await lazily(server.records());
    await expect(idempotency.run('a', { wait: '1s' }, callback)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    expect(server.now).toBe(1_000);
    await elapse(10_000);
    await expect(idempotency.run('b', { wait: '1s' }, callback)).rejects.toMatchObject({ cause: REFUSED });
  });

  it.each([false, true])('reports a failure within the first attempt (tentative: %s)', async (tentative) => {
    const { idempotency } = await lazily(new RetriedServer(Infinity, [REFUSED, { tentative }]).records());
    await expect(idempotency.run('key', { wait: '1s' }, callback)).rejects.toMatchObject({ cause: REFUSED });
  });

  it('sends nothing for a call that has ended while the store was opening', async () => {
    const records = new Server(0, REFUSED, 5_000).records();
    const acquire = jest.spyOn(records, 'acquire');
    const { idempotency } = await lazily(records);
    await failureOf(idempotency.run('key', { wait: '1s' }, callback));
    await elapse(10_000);
    expect(acquire).not.toHaveBeenCalled();
  });

  it('does not blame a later outage on the failure of the first connection', async () => {
    const records = new Server(1_000).records();
    const { idempotency } = await lazily(records);
    await idempotency.run('a', callback);
    jest.spyOn(records, 'acquire').mockReturnValue(new Promise(() => undefined));
    const { cause } = await failureOf(idempotency.run('b', callback));
    expect(String(cause)).toContain('did not respond');
  });

  it('serves the calls of one store while another is down', async () => {
    const { idempotency } = await lazily({ default: new Server(0).records(), other: new Server().records() });
    expect(await idempotency.run('key', callback)).toBe('ran');
  });

  it('stops opening the store at close()', async () => {
    const server = new Server();
    const { app, idempotency } = await lazily(server.records());
    const call = failureOf(idempotency.run('key', { wait: Infinity }, callback));
    await elapse(1_000);
    await app.close();
    expect(await call).toMatchObject({ code: 'LOCK_SHUTDOWN' });
    await expectNoFurtherAttempt(server);
  });
});

it('closes the lock store if a record store fails the start-up', async () => {
  const [store, records] = [memoryStore(), memoryRecords()];
  const close = jest.spyOn(store, 'close');
  records.open = () => Promise.reject(WRONG_PASSWORD);
  const imports = [LockModule.forRoot({ store }), IdempotencyModule.forRoot({ records })];
  const app = await Test.createTestingModule({ imports }).setLogger(new ErrorLog()).compile();
  expect(await failureOf(app.init())).toBe(WRONG_PASSWORD);
  expect(close).toHaveBeenCalled();
});

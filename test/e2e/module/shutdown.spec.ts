import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Global, Inject, Logger, Module, type DynamicModule, type Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { createLockService, LockModule, LockService, LockShutdownError, type Lock } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { elapse, Gate } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

const HOOKS = ['onModuleDestroy', 'beforeApplicationShutdown', 'onApplicationShutdown'] as const;
type Hook = (typeof HOOKS)[number];

/** A global module, which Nest 11 and 12 close last, with one hook. */
function withHook(hook: Hook, callback: (locks: LockService) => unknown): Type {
  @Global()
  @Module({})
  class Hooked {
    @Inject(LockService) private readonly locks!: LockService;

    [hook](): unknown {
      return callback(this.locks);
    }
  }
  return Hooked;
}

async function start(...imports: (DynamicModule | Type)[]) {
  const app = await (await Test.createTestingModule({ imports }).setLogger(silent).compile()).init();
  return { app, locks: app.get(LockService) };
}

describe('a shutdown', () => {
  useVirtualTime();

  const secondsOf = async (promise: Promise<unknown>): Promise<number> => {
    const since = performance.now();
    await promise;
    return Math.floor((performance.now() - since) / 1_000);
  };

  describe.each(HOOKS)('with the hook %s()', (hook) => {
    it.each(['before', 'after'])(
      'grants locks to a module that is imported %s it, also after shutdownTimeout',
      async (order) => {
        const results: unknown[] = [];
        const hooked = withHook(hook, async (locks) => {
          await elapse(3_000);
          const work = () => locks.withLock('key', (lock) => elapse(100).then(() => !lock.signal.aborted));
          results.push(...(await Promise.all([work(), work()])));
        });
        const imports = [hooked, LockModule.forRoot({ store: memoryStore(), shutdownTimeout: '1s' })];
        const { app, locks } = await start(...(order === 'before' ? imports : imports.reverse()));
        await app.close();
        expect(results).toEqual([true, true]);
        await expect(locks.acquire('key')).rejects.toThrow(LockShutdownError);
      },
    );

    it('ends an unlimited wait that the hook awaits', async () => {
      const store = memoryStore();
      const other = await start(LockModule.forRoot({ store }));
      const held = await other.locks.acquire('key');
      let error: unknown;
      const hooked = withHook(hook, (locks) =>
        locks.acquire('key', { wait: Infinity }).catch((thrown: unknown) => (error = thrown)),
      );
      const { app } = await start(LockModule.forRoot({ store }), hooked);
      expect(await secondsOf(app.close())).toBe(8);
      expect(error).toBeInstanceOf(LockShutdownError);
      await held.release();
      await other.app.close();
    });

    it('keeps the key of long work that the hook awaits, and only aborts its signal', async () => {
      const { app, locks } = await start(
        LockModule.forRoot({ store: memoryStore(), shutdownTimeout: '1s' }),
        withHook(hook, () => work),
      );
      const work: Promise<unknown> = locks.withLock('key', (lock) =>
        elapse(6_000).then(() => [lock.held, lock.signal.reason as unknown]),
      );
      await app.close();
      expect(await work).toEqual([true, expect.any(LockShutdownError)]);
    });
  });

  it('takes no time without calls', async () => {
    const { app } = await start(LockModule.forRoot({ store: memoryStore() }));
    const since = performance.now();
    await app.close();
    expect(performance.now() - since).toBe(0);
  });

  it.each(HOOKS)('lets running and queued work finish before the first %s() hook', async (hook) => {
    const order: string[] = [];
    const { app, locks } = await start(
      LockModule.forRoot({ store: memoryStore() }),
      withHook(hook, () => order.push('closed')),
    );
    const work = (name: string) => () => elapse(2_000).then(() => order.push(name));
    void locks.withLock('key', work('running'));
    void locks.withLock('key', work('queued'));
    await elapse(10);
    await app.close();
    expect(order).toEqual(['running', 'queued', 'closed']);
  });

  it('lets work that began during its first wait finish before the first onApplicationShutdown() hook', async () => {
    const order: string[] = [];
    const { app, locks } = await start(
      LockModule.forRoot({ store: memoryStore() }),
      ...HOOKS.map((hook) => withHook(hook, () => order.push(hook))),
    );
    void locks.withLock('early', () => elapse(500));
    void elapse(100).then(() => locks.withLock('late', () => elapse(2_000).then(() => order.push('late'))));
    await app.close();
    expect(order).toEqual(['onModuleDestroy', 'beforeApplicationShutdown', 'late', 'onApplicationShutdown']);
  });

  it.each(['onModuleDestroy', 'beforeApplicationShutdown'] as const)(
    'is not delayed by a lock from acquire() that %s() releases',
    async (hook) => {
      const { app, locks } = await start(
        LockModule.forRoot({ store: memoryStore() }),
        withHook(hook, () => lock.release()),
      );
      const lock: Lock = await locks.acquire('key');
      const queued = locks.withLock('key', () => 'ran');
      expect(await secondsOf(app.close())).toBe(0);
      expect(await queued).toBe('ran');
    },
  );

  it('logs once what a wait of over a second is waiting for', async () => {
    const stop = new AbortController();
    const { app, locks } = await start(
      LockModule.forRoot({ store: memoryStore() }),
      withHook('onModuleDestroy', () => stop.abort()),
    );
    using log = jest.spyOn(Logger.prototype, 'log');
    const loop = locks.withLock('loop\n', async () => {
      while (!stop.signal.aborted) await elapse(100);
    });
    void locks.withLock('short', () => elapse(900));
    void locks.runJob('report', { tick: new Date() }, () => elapse(3_000));
    for (const key of ['a', 'a', 'a', 'b', 'c', 'd']) void locks.withLock(key, () => elapse(1_500));
    await elapse(10);
    expect(await secondsOf(app.close())).toBe(8);
    await loop;
    expect(log.mock.calls).toEqual([
      [
        'Before onModuleDestroy(), the shutdown waits up to shutdownTimeout for the job "report", the holder of "loop\\u000a", ' +
          'the holder of "a", the holder of "b", the holder of "c" and 2 more.',
      ],
    ]);
  });

  it('logs nothing about a shorter wait', async () => {
    const { app, locks } = await start(LockModule.forRoot({ store: memoryStore() }));
    using log = jest.spyOn(Logger.prototype, 'log');
    void locks.withLock('key', () => elapse(900));
    await app.close();
    await elapse(1_000);
    expect(log).not.toHaveBeenCalled();
  });

  it('lets a call that is granted just before shutdownTimeout finish, and reports those that it refuses', async () => {
    const order: string[] = [];
    const { app, locks } = await start(
      LockModule.forRoot({ store: memoryStore() }),
      withHook('onApplicationShutdown', () => order.push('closed')),
    );
    using warn = jest.spyOn(Logger.prototype, 'warn');
    for (let call = 0; call < 4; call += 1) {
      locks
        .withLock('key', { wait: Infinity }, () => elapse(6_000).then(() => order.push('finished')))
        .catch(() => order.push('refused'));
    }
    await app.close();
    expect(order).toEqual(['finished', 'refused', 'refused', 'finished', 'closed']);
    expect(warn.mock.calls).toEqual([[expect.stringMatching(/refused 2 waiting.* of LockModule/)]]);
  });

  it('does not last until shutdownTimeout under a load that stops in onApplicationShutdown()', async () => {
    const stop = new AbortController();
    const { app, locks } = await start(
      LockModule.forRoot({ store: memoryStore() }),
      withHook('onApplicationShutdown', () => stop.abort()),
    );
    const consume = async () => {
      while (!stop.signal.aborted) await locks.withLock('key', () => elapse(50));
    };
    const consumers = Promise.all([consume(), consume(), consume()]);
    expect(await secondsOf(app.close())).toBe(0);
    await consumers;
  });

  it('ends after twice shutdownTimeout if calls that hang never stop', async () => {
    const { app, locks } = await start(LockModule.forRoot({ store: memoryStore(), shutdownTimeout: '1s' }));
    const load = setInterval(() => void locks.acquire(`key:${performance.now()}`).catch(() => undefined), 100);
    await elapse(200);
    const seconds = await secondsOf(app.close());
    clearInterval(load);
    expect(seconds).toBe(2);
  });

  it('takes the lock from a holder that hangs, after one shutdownTimeout', async () => {
    const { app, locks } = await start(LockModule.forRoot({ store: memoryStore() }));
    const lock: Lock = await locks.acquire('key');
    expect(await secondsOf(app.close())).toBe(8);
    expect(lock.held).toBe(false);
  });

  it('ends although calls never stop', async () => {
    const { app, locks } = await start(LockModule.forRoot({ store: memoryStore() }));
    const loop = (async () => {
      for (;;) await locks.withLock('key', () => elapse(100));
    })().catch((error: unknown) => error);
    await elapse(10);
    expect(await secondsOf(app.close())).toBe(8);
    expect(await loop).toBeInstanceOf(LockShutdownError);
  });
});

if (hasServer('redis')) {
  it.each(HOOKS)('a Redis client that the application closes in %s() affects no call', async (hook) => {
    const server = await RedisServer.start({ args: ['--requirepass', 's3cret'] });
    const client = new Redis(server.url, { password: 's3cret' });
    const gate = new Gate();
    let late: unknown;
    const hooked = withHook(hook, async (locks) => {
      await client.quit();
      gate.open();
      late = await locks.withLock('key', async () => 'ran');
    });
    try {
      const { app, locks } = await start(
        LockModule.forRoot({ store: redisStore({ client, commandTimeout: '10s' }) }),
        hooked,
      );
      const lock = await locks.acquire('key');
      const running = gate.pass().then(() => lock.release());
      // This hook runs only after the lock has been released.
      if (hook === 'onApplicationShutdown') gate.open();
      await app.close();
      expect(await running).toBe(true);
      expect(late).toBe('ran');
    } finally {
      await server.stop();
    }
  });
}

describe('under fake timers that nobody advances, close() returns when the last call has ended', () => {
  beforeEach(() => void jest.useFakeTimers());
  afterEach(() => void jest.useRealTimers());

  /** Closes while `call` is in progress, and then lets it end. */
  async function closeDuring(call: (work: () => Promise<void>) => Promise<unknown>, close: () => Promise<void>) {
    const gate = new Gate();
    const order: string[] = [];
    const called = call(() => gate.pass());
    await gate.reached;
    const closed = close().then(() => order.push('closed'));
    // In real time: longer than any poll of the shutdown.
    await sleep(150);
    order.push('ending');
    gate.open();
    await Promise.all([called, closed]);
    return order;
  }

  it('of a lock', async () => {
    const { app, locks } = await start(LockModule.forRoot({ store: memoryStore() }));
    const twice = (work: () => Promise<void>) =>
      Promise.all([locks.withLock('key', work), locks.withLock('key', work)]);
    expect(await closeDuring(twice, () => app.close())).toEqual(['ending', 'closed']);
  });

  it('of an idempotent call', async () => {
    const records = IdempotencyModule.forRoot({ records: memoryRecords() });
    const { app } = await start(LockModule.forRoot({ store: memoryStore() }), records);
    const call = (work: () => Promise<void>) => app.get(IdempotencyService).run('key', work);
    expect(await closeDuring(call, () => app.close())).toEqual(['ending', 'closed']);
  });

  it('outside Nest', async () => {
    const locks = await createLockService({ store: memoryStore(), logger: false });
    const call = (work: () => Promise<void>) => locks.withLock('key', work);
    expect(await closeDuring(call, () => locks.close())).toEqual(['ending', 'closed']);
  });
});

// Nobody sends an event again, so its handler has a longer default wait than a call whose caller receives the error.
import { describe, expect, it, jest } from '@jest/globals';
import { Controller, Inject, Injectable, Post, Scope, UseInterceptors, type Type } from '@nestjs/common';
import { ExternalContextCreator } from '@nestjs/core';
import { CqrsModule, EventBus, EventsHandler } from '@nestjs/cqrs';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { EventPattern, MessagePattern, Server } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { defer, lastValueFrom, type Observable } from 'rxjs';
import { IdempotencyModule, Idempotent, type IdempotencyModuleOptions } from '../../../lib/idempotency/index.js';
import {
  DistributedLock,
  keepLocks,
  LockInterceptor,
  LockService,
  type LockModuleOptions,
} from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { ErrorLog, Gauge, lockModule, stack } from '../../support/nest/application.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();
const cleanUps = useCleanUps();

const MINUTE = 60_000;

class Paid {}

/** A transport without sockets, which would not follow the virtual time. */
class LocalServer extends Server {
  listen(callback: () => void): void {
    callback();
  }
  close(): void {}
  on(): void {}
  unwrap(): never {
    throw new Error('not used');
  }
  async deliver(pattern: string): Promise<void> {
    const result: unknown = await this.getHandlerByPattern(pattern)?.({}, {});
    await lastValueFrom(this.transformToObservable(result)).catch(() => undefined);
  }
}

let gauge: Gauge;

/** Creates a class whose `handle()` takes 2 s, with decorators from top to bottom. */
function handler(...decorators: MethodDecorator[]): Type<{ handle(): Promise<void> }> {
  class Handler {
    @stack(...decorators)
    async handle(_event?: unknown): Promise<void> {
      await gauge.run(2_000);
    }
  }
  return Handler;
}

function decorated<T extends Type>(decorator: ClassDecorator, type: T): T {
  decorator(type);
  return type;
}

/** Creates a class whose `handle()` takes no lock, but calls code that does. */
function caller(decorator: MethodDecorator[], call: (locks: LockService) => Promise<unknown>): Type {
  class Caller {
    @Inject(LockService) readonly locks!: LockService;
    @stack(...decorator)
    async handle(): Promise<void> {
      await elapse(1);
      await call(this.locks);
    }
  }
  return Caller;
}

const lock = (options = {}): MethodDecorator => DistributedLock('k', options);
const once = (options = {}): MethodDecorator => Idempotent(() => 'event-1', { name: 'paid', ...options });
const onPattern = () => EventPattern('paid') as MethodDecorator;
const listener = (...decorators: MethodDecorator[]) => handler(OnEvent('paid'), ...decorators);
const controller = (...decorators: MethodDecorator[]) => decorated(Controller(), handler(...decorators));
const cqrsHandler = (...decorators: MethodDecorator[]) => decorated(EventsHandler(Paid), handler(...decorators));

async function start(
  type: Type,
  options: Partial<LockModuleOptions> = {},
  records: Partial<IdempotencyModuleOptions> = {},
) {
  gauge = new Gauge();
  const [log, server] = [new ErrorLog(), new LocalServer()];
  const module = await Test.createTestingModule({
    imports: [
      lockModule({ wait: undefined, ...options }),
      IdempotencyModule.forRoot({ records: memoryRecords(), ...records }),
      EventEmitterModule.forRoot(),
      CqrsModule.forRoot(),
    ],
    [Reflect.hasMetadata('path', type) ? 'controllers' : 'providers']: [type],
  })
    .setLogger(log)
    .compile();
  const app = module.createNestMicroservice({ strategy: server, logger: log });
  await app.listen();
  cleanUps.push(() => app.close());
  const [locks, emitter] = [app.get(LockService), app.get(EventEmitter2)];
  /** Sends an event by every means, of which a handler listens to one. */
  const publish = (): void => {
    emitter.emit('paid');
    app.get(EventBus).publish(new Paid());
    void server.deliver('paid');
  };
  /** Returns how long a call waits for a key that never becomes free. */
  const waitOf = async (call: () => unknown = publish): Promise<number | undefined> => {
    await using _held = await locks.acquire('k');
    let waited: number | undefined;
    const stop = locks.on('contended', (event) => void (waited = Math.round(event.waited)));
    call();
    await elapse(6 * MINUTE);
    stop();
    return waited;
  };
  return { app, log, server, locks, emitter, publish, waitOf };
}

describe('a burst of events on one key', () => {
  it.each<[string, () => Type]>([
    ['@OnEvent() above the lock', () => listener(lock())],
    ['@OnEvent() below the lock', () => handler(lock(), OnEvent('paid'))],
    ['two locks', () => listener(DistributedLock('shared', { mode: 'shared' }), lock())],
    ['a request-scoped listener', () => decorated(Injectable({ scope: Scope.REQUEST }), listener(lock()))],
    ['an inherited listener', () => class extends listener(lock()) {}],
    [
      'a listener that calls a locked super',
      () => {
        class Override extends handler(lock()) {
          @OnEvent('paid')
          override handle(): Promise<void> {
            return super.handle();
          }
        }
        return Override;
      },
    ],
    [
      'a listener with an Observable',
      () => {
        @Controller()
        class Stream {
          @EventPattern('paid')
          @DistributedLock('k')
          handle(_event: unknown): Observable<void> {
            return defer(() => gauge.run(2_000));
          }
        }
        return Stream;
      },
    ],
    ['@EventPattern() above the lock', () => controller(onPattern(), lock())],
    ['@EventPattern() below the lock', () => controller(lock(), onPattern())],
    ['@EventPattern() with an interceptor', () => controller(onPattern(), UseInterceptors(LockInterceptor), lock())],
    ['@EventPattern() on a route', () => controller(Post(), onPattern(), lock())],
    ['@OnEvent() on a route', () => controller(Post(), OnEvent('paid'), lock())],
    ['@OnEvent() on a @MessagePattern()', () => controller(MessagePattern('pay'), OnEvent('paid'), lock())],
    ['a CQRS event handler', () => cqrsHandler(lock())],
    [
      'a CQRS event handler that inherits handle()',
      () => decorated(EventsHandler(Paid), class extends handler(lock()) {}),
    ],
    ['a request-scoped CQRS event handler', () => decorated(Injectable({ scope: Scope.REQUEST }), cqrsHandler(lock()))],
  ])('loses none with %s', async (_, create) => {
    const { publish } = await start(create());
    for (let i = 0; i < 8; i += 1) publish();
    await elapse(MINUTE);
    expect(gauge).toMatchObject({ runs: 8, most: 1 });
  });

  describe.each<[string, (locks: LockService) => Promise<unknown>]>([
    ['withLock()', (locks) => locks.withLock('k', () => gauge.run(2_000))],
    ['acquire()', (locks) => locks.acquire('k').then((held) => gauge.run(2_000).finally(() => held.release()))],
    ['a transaction', (locks) => keepLocks(() => locks.withLock('k', () => gauge.run(10_000)))],
  ])('that a service locks with %s', (_, call) => {
    it.each<[string, () => Type]>([
      ['@OnEvent()', () => caller([OnEvent('paid')], call)],
      ['@EventPattern()', () => decorated(Controller(), caller([onPattern()], call))],
      ['CQRS', () => decorated(EventsHandler(Paid), caller([], call))],
    ])('loses none with %s', async (_, create) => {
      const { publish } = await start(create());
      for (let i = 0; i < 8; i += 1) publish();
      await elapse(2 * MINUTE);
      expect(gauge).toMatchObject({ runs: 8, most: 1 });
    });
  });

  it('is limited by maxWaiters', async () => {
    const { publish } = await start(listener(lock({ maxWaiters: 5 })));
    for (let i = 0; i < 8; i += 1) publish();
    await elapse(MINUTE);
    expect(gauge.runs).toBe(6);
  });
});

describe('the wait', () => {
  it.each<[string, object, Partial<LockModuleOptions>, number]>([
    ['nothing is set', {}, {}, 5 * MINUTE],
    ['the decorator throws and the module skips', { onContended: 'throw' }, { onContended: 'skip' }, 5 * MINUTE],
    ['the decorator has wait: 0', { wait: 0 }, {}, 0],
    ['the decorator has the usual default', { wait: '5s' }, {}, 5_000],
    ['the module has wait: 0', {}, { wait: 0 }, 0],
    ['the module has the usual default', {}, { wait: '5s' }, 5_000],
    ['both have one', { wait: '7s' }, { wait: '9s' }, 7_000],
    ['the decorator skips', { onContended: 'skip' }, {}, 5_000],
    ['the decorator has a fallback', { onContended: () => undefined }, {}, 5_000],
    ['the module skips', {}, { onContended: 'skip' }, 5_000],
    ['the module has a fallback', {}, { onContended: () => undefined }, 5 * MINUTE],
  ])('of an event if %s', async (_, options, defaults, expected) => {
    const { waitOf } = await start(listener(lock(options)), defaults);
    expect(await waitOf()).toBe(expected);
  });

  it('stays short for a request to a @MessagePattern()', async () => {
    const { waitOf, server } = await start(controller(MessagePattern('pay'), lock()));
    expect(await waitOf(() => server.deliver('pay'))).toBe(5_000);
  });

  it.each([OnEvent('paid'), onPattern()])(
    'stays short for a request to a route that also has events',
    async (event) => {
      const type = controller(Post(), event, lock());
      const { app, waitOf } = await start(type);
      const instance = app.get(type);
      const route = app.get(ExternalContextCreator).create(instance, Reflect.get(instance, 'handle'), 'handle');
      expect(await waitOf(() => route().catch(() => undefined))).toBe(5_000);
    },
  );

  it('stays short for the other methods of a CQRS event handler', async () => {
    @EventsHandler(Paid)
    class Handler {
      handle(): void {}
      @DistributedLock('k')
      async other(): Promise<void> {}
    }
    const { app, waitOf } = await start(Handler);
    expect(
      await waitOf(() =>
        app
          .get(Handler)
          .other()
          .catch(() => undefined),
      ),
    ).toBe(5_000);
  });

  it('outlasts an outage of the store', async () => {
    const store = memoryStore();
    const { locks, publish } = await start(listener(lock()), { store });
    const warnings: string[] = [];
    locks.on('storeWarning', ({ warning }) => void warnings.push(warning));
    const outage = jest.spyOn(store, 'acquire').mockRejectedValue(new Error('down'));
    publish();
    await elapse(2 * MINUTE);
    expect(warnings).toContainEqual(expect.stringContaining('keep failing'));
    outage.mockRestore();
    await elapse(MINUTE);
    expect(gauge.runs).toBe(1);
  });

  it('ends with shutdownTimeout, and the loss is logged', async () => {
    const { app, log, publish } = await start(listener(lock()), { shutdownTimeout: '7s' });
    for (let i = 0; i < 100; i += 1) publish();
    await elapse(0);
    const since = performance.now();
    await app.close();
    expect(performance.now() - since).toBeLessThan(10_000);
    expect([gauge.runs, log.errors.length]).toEqual([4, 96]);
  });
});

describe('an event from the holder of its key', () => {
  it.each([{}, { mode: 'shared' } as const])(
    'blocks a holder (%j) that awaits it only for the usual wait',
    async (options) => {
      const { locks, emitter } = await start(handler(OnEvent('paid', { suppressErrors: false }), lock()));
      const since = performance.now();
      const expected = await locks
        .withLock('k', options, () => locks.withLock('k', () => undefined))
        .catch((error: unknown) => error);
      expect(expected).toMatchObject({ code: 'LOCK_REENTRANCY' });
      await expect(locks.withLock('k', options, () => emitter.emitAsync('paid'))).rejects.toEqual(expected);
      expect(Math.round(performance.now() - since)).toBe(10_000);
    },
  );

  it('keeps its place in a long queue once that holder has ended', async () => {
    const { locks, publish } = await start(listener(lock()));
    await locks.withLock('k', async () => {
      for (let i = 0; i < 8; i += 1) publish();
      await elapse(1_000);
    });
    await elapse(MINUTE);
    expect(gauge.runs).toBe(8);
  });

  it.each<[string, () => Type]>([
    ['emit()', () => listener(lock())],
    ['a reentrant listener', () => listener(lock({ reentrant: true }))],
    ['a CQRS event', () => cqrsHandler(lock())],
  ])('outlasts a slow holder that cannot await it, with %s', async (_, create) => {
    const { locks, publish } = await start(create());
    const runs = await locks.withLock('k', () => (publish(), elapse(MINUTE).then(() => gauge.runs)));
    expect(runs).toBe(0);
    await elapse(MINUTE);
    expect(gauge.runs).toBe(1);
  });

  it('waits for its other keys if it is reentrant', async () => {
    const { locks, emitter } = await start(listener(DistributedLock(['a', 'b'], { reentrant: true })));
    void locks.withLock('b', () => elapse(20_000));
    await locks.withLock('a', () => emitter.emitAsync('paid'));
    expect(gauge.runs).toBe(1);
  });

  it('does not wait for minutes for an idempotent duplicate that waits for the holder', async () => {
    const { locks, emitter } = await start(listener(once(), lock()));
    const holder = locks.withLock('k', async () => {
      await elapse(1_000);
      const since = performance.now();
      await emitter.emitAsync('paid');
      return Math.round(performance.now() - since);
    });
    await elapse(0);
    emitter.emit('paid');
    expect(await holder).toBe(40_000);
    await elapse(MINUTE);
    expect(gauge.runs).toBe(1);
  });
});

describe('an event from the holder of another key', () => {
  it('is not lost in a burst that the holder awaits', async () => {
    const { locks, emitter } = await start(listener(lock()));
    await locks.withLock('job', () => Promise.all(Array.from({ length: 8 }, () => emitter.emitAsync('paid'))));
    expect(gauge.runs).toBe(8);
  });

  it('ends a deadlock of two holders after 30 s', async () => {
    const { locks, emitter } = await start(listener(DistributedLock('<0>')));
    const since = performance.now();
    const transfer = (from: string, to: string) =>
      locks.withLock(from, () => elapse(1_000).then(() => emitter.emitAsync('paid', to)));
    await Promise.all([transfer('a', 'b'), transfer('b', 'a')]);
    expect((performance.now() - since) / 1_000).toBeLessThan(34);
  });

  it('blocks a transaction for 30 s', async () => {
    const { emitter, waitOf } = await start(listener(lock()));
    expect(await waitOf(() => keepLocks(() => emitter.emitAsync('paid')))).toBe(30_000);
  });

  it('waits for the full time once that holder has ended', async () => {
    const { locks, publish, waitOf } = await start(listener(lock()));
    expect(await waitOf(() => locks.withLock('other', () => (publish(), elapse(20_000))))).toBe(5 * MINUTE);
  });
});

describe('an event from a transaction', () => {
  /** Returns the runs that have started before the commit. */
  const send = (publish: () => unknown, duration = MINUTE) =>
    keepLocks(() => keepLocks(async () => publish()).then(() => elapse(duration).then(() => gauge.most)));

  it.each<[string, () => Type]>([
    ['a locked listener', () => listener(lock())],
    ['a single attempt', () => listener(lock({ wait: 0 }))],
    ['an idempotent listener', () => listener(once())],
    ['an idempotent CQRS handler with a lock', () => cqrsHandler(once(), lock())],
    ['a service', () => caller([OnEvent('paid')], (locks) => locks.withLock('k', () => gauge.run(1)))],
  ])('starts %s once the outermost one has ended', async (_, create) => {
    const { app, emitter, log } = await start(create());
    expect(await send(() => [emitter.emit('paid'), app.get(EventBus).publish(new Paid())])).toBe(0);
    await elapse(MINUTE);
    expect([gauge.runs, log.errors]).toEqual([1, []]);
  });

  it('passes that on to an event that its listener sends', async () => {
    const { emitter } = await start(listener(lock()));
    emitter.on('first', () => void emitter.emitAsync('paid'));
    expect(await send(() => emitter.emit('first'))).toBe(0);
    await elapse(MINUTE);
    expect(gauge.runs).toBe(1);
  });

  it.each([lock, once])('does not delay a call with ignoreTransaction', async (decorator) => {
    const { emitter } = await start(listener(decorator({ ignoreTransaction: true })));
    expect(await send(() => emitter.emit('paid'))).toBe(1);
  });

  it('is a part of it if it is sent with emitAsync()', async () => {
    const { emitter, locks } = await start(listener(lock()));
    await keepLocks(() => locks.withLock('k', () => undefined).then(() => emitter.emitAsync('paid')));
    expect(gauge.runs).toBe(1);
  });

  it('keeps its place before an event that is sent after it', async () => {
    const { emitter, locks } = await start(handler());
    const order: unknown[] = [];
    emitter.on('step', (step) => void locks.withLock('k', () => order.push(step)));
    await keepLocks(async () => [emitter.emit('step', 1), emitter.emit('step', 2)]);
    emitter.emit('step', 3);
    await elapse(1_000);
    expect(order).toEqual([1, 2, 3]);
  });

  it('delays a call in a transaction of its listener only briefly, because the sender may wait for that', async () => {
    const { emitter, locks } = await start(handler());
    const since = performance.now();
    await keepLocks(async () => {
      const { promise: rowIsFree, resolve } = Promise.withResolvers();
      emitter.on('step', () => resolve(keepLocks(() => locks.withLock('k', () => undefined))));
      emitter.emit('step');
      await rowIsFree;
    });
    expect(Math.round((performance.now() - since) / 1_000)).toBe(5);
  });

  it('fails visibly if that does not end', async () => {
    const { emitter, log } = await start(listener(lock()));
    await send(() => emitter.emit('paid'), 6 * MINUTE);
    expect(log.errors).toEqual([expect.stringContaining('still open after 5 minutes')]);
  });

  it.each([lock, once])('is awaited by a shutdown', async (decorator) => {
    const { app, emitter } = await start(listener(decorator()));
    void send(() => emitter.emit('paid'), 3_000);
    await elapse(1);
    await app.close();
    expect(gauge.runs).toBe(1);
  });
});

describe('@Idempotent() during an outage of two minutes', () => {
  it.each<[string, () => Type, Partial<IdempotencyModuleOptions>, number]>([
    ['keeps the event of @OnEvent()', () => listener(once()), {}, 1],
    ['keeps the event of @EventPattern()', () => controller(onPattern(), once(), lock()), {}, 1],
    ['keeps a CQRS event', () => cqrsHandler(once()), {}, 1],
    ['follows the wait of the decorator', () => listener(once({ wait: '30s' })), {}, 0],
    ['follows the wait of the module', () => listener(once()), { wait: '30s' }, 0],
    ['fails a request', () => controller(MessagePattern('paid'), once({ scope: 'global' })), {}, 0],
  ])('%s', async (_, create, options, runs) => {
    const records = memoryRecords();
    const { publish } = await start(create(), {}, { records, ...options });
    const outage = jest.spyOn(records, 'acquire').mockRejectedValue(new Error('down'));
    publish();
    await elapse(2 * MINUTE);
    outage.mockRestore();
    await elapse(MINUTE);
    expect(gauge.runs).toBe(runs);
  });
});

// The lock of a handler lasts as long as its work, whatever surrounds the handler and whoever stops waiting for it.
import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import {
  Controller,
  Get,
  Inject,
  Injectable,
  Sse,
  UseInterceptors,
  type CallHandler,
  type ExecutionContext,
  type NestInterceptor,
  type Provider,
  type Type,
} from '@nestjs/common';
import { APP_INTERCEPTOR, ExternalContextCreator } from '@nestjs/core';
import { MessagePattern } from '@nestjs/microservices';
import { Test, type TestingModule } from '@nestjs/testing';
import * as fc from 'fast-check';
import { AsyncResource } from 'node:async_hooks';
import {
  concat,
  concatMap,
  defer,
  firstValueFrom,
  from,
  identity,
  last,
  lastValueFrom,
  mergeAll,
  mergeMap,
  NEVER,
  of,
  repeat,
  retry,
  take,
  tap,
  timeout,
  timer,
  Observable,
} from 'rxjs';
import { DistributedLock, LockService, type LockOptions } from '../../../lib/index.js';
import { CurrentRequest } from '../../../lib/nest/interceptors/current-request.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';
import { slow } from '../../support/slow.js';
import { elapse, Gate, nextTurn, until } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';
import { Gauge, keysOf, lockModule, stack } from '../../support/nest/application.js';
import { http1Platforms, listen, watchDisconnects } from '../../support/nest/platforms.js';

describe('a handler among interceptors', () => {
  useVirtualTime();

  /** One call of the handler. It reads the balance, and its transaction writes it. */
  interface Deposit {
    readonly duration: number;
    /** The number of attempts that fail before one succeeds. */
    failures: number;
    isRetry?: boolean;
    pending?: number | undefined;
  }

  class Account {
    balance = 0;
    commits = 0;
    readonly queries = new Gauge();

    async deposit(deposit: Deposit): Promise<string> {
      const read = this.balance;
      await this.queries.run(deposit.duration);
      if (deposit.failures-- > 0) throw new Error('the attempt failed');
      deposit.pending = read + 1;
      return 'deposited';
    }

    async commit(deposit: Deposit): Promise<void> {
      const { pending } = deposit;
      if (pending === undefined) return;
      deposit.pending = undefined;
      await elapse(7);
      this.balance = pending;
      this.commits += 1;
    }
  }

  type Intercept = (
    next: CallHandler,
    commit: () => Promise<void>,
  ) => Observable<unknown> | Promise<Observable<unknown>>;

  // Created outside of any call, like the callbacks of a connection pool.
  const pool = new AsyncResource('pool');

  const TRANSACTIONS: Record<string, Intercept> = {
    operators: (next, commit) => next.handle().pipe(concatMap((result) => commit().then(() => result))),
    promise: (next, commit) => from(lastValueFrom(next.handle()).then((result) => commit().then(() => result))),
    emitted: (next, commit) => of(lastValueFrom(next.handle()).then((result) => commit().then(() => result))),
    async: async (next, commit) => {
      await elapse(3);
      const result: unknown = await lastValueFrom(next.handle());
      await commit();
      return of(result);
    },
    callback: (next, commit) =>
      from(pool.runInAsyncScope(() => lastValueFrom(next.handle())).then((result) => commit().then(() => result))),
  };
  const OTHERS: Record<string, Intercept> = {
    log: (next) => next.handle().pipe(tap(() => undefined)),
    retry: (next) => next.handle().pipe(retry(2)),
  };
  const TIMEOUT: Intercept = (next) => next.handle().pipe(timeout(25));

  /** How a method returns its work in each shape. */
  const SHAPES = {
    promise: (work: Observable<unknown>) => lastValueFrom(work),
    observable: (work: Observable<unknown>) => work,
    'promise of an observable': (work: Observable<unknown>) => Promise.resolve(work),
  };
  const shapes = fc.constantFrom(...(Object.keys(SHAPES) as (keyof typeof SHAPES)[]));

  /** @param awaits whether the override subscribes to a promised stream even after its own timeout */
  function streamOf(result: unknown, shape: keyof typeof SHAPES, awaits: boolean): Observable<unknown> {
    if (shape !== 'promise of an observable') return from(result as Promise<unknown> | Observable<unknown>);
    const promised = result as Promise<Observable<unknown>>;
    return awaits ? from(promised.then(lastValueFrom)) : from(promised).pipe(mergeAll());
  }

  const setups = fc.record({
    transaction: fc.constantFrom(...Object.keys(TRANSACTIONS)),
    outside: fc.array(fc.constantFrom('timeout', ...Object.keys(OTHERS)), { maxLength: 3 }),
    inside: fc.array(fc.constantFrom(...Object.keys(OTHERS)), { maxLength: 2 }),
    // Where the list is divided into global, controller and method interceptors.
    cuts: fc.tuple(fc.nat(5), fc.nat(5)),
    isLockAbove: fc.boolean(),
    isFromFactory: fc.boolean(),
    shape: shapes,
    // Whether the query starts with the call of the method, instead of with the subscription.
    isEager: fc.boolean(),
    // The handler overrides the locked method, and calls `super`.
    override: fc.option(fc.record({ shape: shapes, hasTimeout: fc.boolean(), awaits: fc.boolean() }), { freq: 2 }),
    deposits: fc.array(fc.record({ at: fc.nat(40), duration: fc.nat(40), failures: fc.nat(1) }), {
      minLength: 2,
      maxLength: 4,
    }),
  });

  slow(() => {
    it('never loses an update that a transaction interceptor commits, and leaves its key free', async () => {
      await fc.assert(
        fc.property(setups, async (setup) => {
          const { transaction, outside, inside, cuts, isLockAbove, isFromFactory, shape, override, deposits } = setup;
          const account = new Account();
          const all = [
            ...outside.map((name) => OTHERS[name] ?? TIMEOUT),
            TRANSACTIONS[transaction]!,
            ...inside.map((name) => OTHERS[name]!),
          ].map((intercept): NestInterceptor => ({
            intercept: (context, next) => intercept(next, () => account.commit(context.getArgByIndex(0))),
          }));
          const [first, second] = [Math.min(...cuts), Math.max(...cuts)];
          const globals = all.slice(0, first);
          const lock = DistributedLock('account', { returns: shape === 'observable' ? 'observable' : 'promise' });
          const interceptors = UseInterceptors(...all.slice(second));
          const decorators = override ? [lock] : [lock, interceptors];

          class Locked {
            @stack(...(isLockAbove ? decorators : decorators.toReversed()))
            deposit(deposit: Deposit): unknown {
              const query = () => account.deposit(deposit);
              return SHAPES[shape](setup.isEager ? from(query()) : defer(query));
            }
          }
          class Overriding extends Locked {
            @interceptors
            override deposit(deposit: Deposit): unknown {
              const work = streamOf(super.deposit(deposit), shape, override!.awaits);
              // If nested retries timed out too, they would queue hundreds of attempts.
              const hasTimeout = override!.hasTimeout && !deposit.isRetry;
              deposit.isRetry = true;
              return SHAPES[override!.shape](hasTimeout ? work.pipe(timeout(20)) : work);
            }
          }
          const Accounts = override ? Overriding : Locked;
          Reflect.decorate([Injectable(), UseInterceptors(...all.slice(first, second))], Accounts);

          const providers: Provider[] = [
            isFromFactory ? { provide: Accounts, useFactory: () => elapse(1, new Accounts()) } : Accounts,
            ...globals.map((useValue) => ({ provide: APP_INTERCEPTOR, useValue })),
          ];
          const app = await Test.createTestingModule({ imports: [lockModule({ wait: '10s' })], providers })
            .setLogger(silent)
            .compile();
          await app.init();
          const accounts = app.get(Accounts);
          const handler = app.get(ExternalContextCreator).create(accounts, accounts.deposit as never, 'deposit');
          let contended = 0;
          app.get(LockService).on('contended', () => (contended += 1));

          const results = await Promise.allSettled(
            deposits.map(({ at, ...deposit }) => elapse(at).then(() => handler(deposit))),
          );
          await elapse(30_000);
          expect({ balance: account.balance, contended, isFree: await keysOf(app).free('account') }).toEqual({
            balance: account.commits,
            contended: 0,
            isFree: true,
          });
          // A query that outlasts its lock loses an update too, if it commits by itself.
          expect(account.queries.most).toBe(1);
          if (!outside.includes('timeout') && !override?.hasTimeout) {
            // An operator does not see the rejection of an emitted promise.
            const canRetry = [...(transaction === 'emitted' ? [] : outside), ...inside].includes('retry');
            expect(results.map(({ status }) => status === 'fulfilled')).toEqual(
              deposits.map(({ failures }) => canRetry || failures === 0),
            );
          }
          await app.close();
        }),
        { seed: 1, numRuns: 400 },
      );
    });
  });

  it.each<[string, (fleet: VirtualFleet, locks: LockService) => unknown]>([
    ['a forced release', (_, locks) => locks.forceRelease('account')],
    ['a blocked event loop', (fleet) => fleet.block(60_000)],
  ])("fails with onLost: 'throw' before its transaction commits, after %s", async (_, lose) => {
    const fleet = new VirtualFleet();
    const commit = jest.fn(async () => undefined);
    @Injectable()
    class Accounts {
      @Inject(LockService) private readonly locks!: LockService;

      @DistributedLock('account', { onLost: 'throw' })
      @UseInterceptors({ intercept: (_context, next) => TRANSACTIONS['operators']!(next, commit) })
      async deposit(): Promise<void> {
        await lose(fleet, this.locks);
      }
    }
    const imports = [lockModule({ store: fleet.store, clock: fleet.clock })];
    const app = await Test.createTestingModule({ imports, providers: [Accounts] })
      .setLogger(silent)
      .compile();
    const accounts = app.get(Accounts);
    const handler = app.get(ExternalContextCreator).create(accounts, accounts.deposit, 'deposit');
    await expect(handler()).rejects.toMatchObject({ code: 'LOCK_LOST' });
    expect(commit).not.toHaveBeenCalled();
    await app.close();
  });

  it.each(Object.keys(TRANSACTIONS))("fails with onLost: 'throw' after a loss during its commit: %s", async (form) => {
    const commit = async () => void (await app.get(LockService).forceRelease('account'));
    @Injectable()
    class Accounts {
      @DistributedLock('account', { onLost: 'throw' })
      @UseInterceptors({ intercept: (_context, next) => TRANSACTIONS[form]!(next, commit) })
      async deposit(): Promise<void> {}
    }
    const app: TestingModule = await Test.createTestingModule({ imports: [lockModule()], providers: [Accounts] })
      .setLogger(silent)
      .compile();
    const accounts = app.get(Accounts);
    const handler = app.get(ExternalContextCreator).create(accounts, accounts.deposit, 'deposit');
    await expect(handler()).rejects.toMatchObject({ code: 'LOCK_LOST' });
    await app.close();
  });

  it('runs the stream that it returns under its lock, which the interceptors do not inherit', async () => {
    const seen: unknown[] = [];
    const record = () => void seen.push(app.get(LockService).current()?.key);
    @Injectable()
    class Accounts {
      @DistributedLock('account')
      @UseInterceptors({ intercept: (_context, next) => next.handle().pipe(tap(record)) })
      async deposit(): Promise<Observable<number>> {
        return of(1, 2).pipe(tap({ subscribe: record }));
      }
    }
    const app = await Test.createTestingModule({ imports: [lockModule()], providers: [Accounts] })
      .setLogger(silent)
      .compile();
    const accounts = app.get(Accounts);
    await app.get(ExternalContextCreator).create(accounts, accounts.deposit, 'deposit')();
    expect(seen).toEqual(['account', undefined, undefined]);
    await app.close();
  });

  it('is not aborted by an interceptor that takes only its first value', async () => {
    let signal: AbortSignal | undefined;
    @Injectable()
    class Accounts {
      @Inject(LockService) private readonly locks!: LockService;

      @DistributedLock('account', { abortOnDisconnect: true })
      @UseInterceptors({
        intercept: (_context, next) => from(firstValueFrom(next.handle()).then(() => signal?.aborted)),
      })
      async deposit(): Promise<void> {
        signal = this.locks.current()?.signal;
      }
    }
    const app = await Test.createTestingModule({ imports: [lockModule()], providers: [Accounts] })
      .setLogger(silent)
      .compile();
    const accounts = app.get(Accounts);
    expect(await app.get(ExternalContextCreator).create(accounts, accounts.deposit, 'deposit')()).toBe(false);
    await app.close();
  });

  it('is not retried after a timeout further out', async () => {
    let attempts = 0;
    @Injectable()
    class Accounts {
      @DistributedLock('account')
      @UseInterceptors(
        { intercept: (_context, next) => next.handle().pipe(timeout(25)) },
        { intercept: (_context, next) => next.handle().pipe(retry()) },
      )
      async deposit(): Promise<void> {
        attempts += 1;
        await elapse(10);
        throw new Error('the attempt failed');
      }
    }
    const app = await Test.createTestingModule({ imports: [lockModule()], providers: [Accounts] })
      .setLogger(silent)
      .compile();
    const accounts = app.get(Accounts);
    await expect(app.get(ExternalContextCreator).create(accounts, accounts.deposit, 'deposit')()).rejects.toThrow(
      'Timeout',
    );
    await elapse(1_000);
    expect([attempts, await keysOf(app).free('account')]).toEqual([3, true]);
    await app.close();
  });

  it('can be retried by a decorator above its lock', async () => {
    const Retry: MethodDecorator = (_target, _name, descriptor: PropertyDescriptor) => {
      const method = descriptor.value as () => Promise<unknown>;
      descriptor.value = new Proxy(method, { apply: (_, self) => method.call(self).catch(() => method.call(self)) });
      for (const key of Reflect.getOwnMetadataKeys(method))
        Reflect.defineMetadata(key, Reflect.getMetadata(key, method), descriptor.value as object);
    };
    @Injectable()
    class Accounts {
      attempts = 0;

      @Retry
      @DistributedLock('account', { wait: 0 })
      async deposit(): Promise<number> {
        if ((this.attempts += 1) === 1) throw new Error('the attempt failed');
        return this.attempts;
      }
    }
    const app = await Test.createTestingModule({ imports: [lockModule()], providers: [Accounts] })
      .setLogger(silent)
      .compile();
    const accounts = app.get(Accounts);
    expect(await app.get(ExternalContextCreator).create(accounts, accounts.deposit, 'deposit')()).toBe(2);
    expect(await keysOf(app).free('account')).toBe(true);
    await app.close();
  });

  it('does not read <ctx.…> from an argument that is no request', async () => {
    @Injectable()
    class Consumer {
      @DistributedLock('user:<ctx.user.id>')
      async consume(_message: unknown): Promise<void> {}
    }
    const app = await Test.createTestingModule({ imports: [lockModule()], providers: [Consumer] })
      .setLogger(silent)
      .compile();
    const consumer = app.get(Consumer);
    const handler = app.get(ExternalContextCreator).create(consumer, consumer.consume, 'consume');
    await expect(handler({ user: { id: 7 } })).rejects.toThrow('the call has no request');
    await app.close();
  });

  it('waits for its key, or fails with the lock error, when ExternalContextCreator calls it with arguments that are no request', async () => {
    @Injectable()
    class Consumer {
      @DistributedLock('order', { wait: '1s', abortOnDisconnect: true })
      async consume(_message: unknown, _extra?: unknown): Promise<string> {
        return 'consumed';
      }
    }
    const app = await Test.createTestingModule({ imports: [lockModule()], providers: [Consumer] })
      .setLogger(silent)
      .compile();
    const consumer = app.get(Consumer);
    const handler = app.get(ExternalContextCreator).create(consumer, consumer.consume, 'consume');
    for (const args of [[], [{}], [{}, null], [{}, { header: 1, destroyed: true }]]) {
      const held = await app.get(LockService).acquire('order');
      await expect(handler(...args)).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
      void elapse(100).then(() => held.release());
      expect(await handler(...args)).toBe('consumed');
    }
    await app.close();
  });
});

describe('a handler that overrides a locked one', () => {
  useVirtualTime();
  const cleanUps = useCleanUps();

  let balance = 0;
  beforeEach(() => void (balance = 0));

  /** Commits the balance that the handler returns. */
  const transaction: NestInterceptor<number> = {
    intercept: (_context, next) => next.handle().pipe(concatMap(async (result) => (balance = await elapse(7, result)))),
  };

  /** Returns a new class each time, because the start-up changes its metadata. */
  function lockedBase() {
    class Base {
      @MessagePattern('deposit')
      @DistributedLock('account')
      async deposit(): Promise<number> {
        return elapse(5, balance + 1);
      }
    }
    return Base;
  }

  async function start(type: Type<{ deposit(): unknown }>, providers: Provider[] = [], store = memoryStore()) {
    const imports = [lockModule({ store, wait: '1s' })];
    const app = await Test.createTestingModule({ imports, providers: [type, ...providers] })
      .setLogger(silent)
      .compile();
    cleanUps.push(() => app.close());
    const instance = (await app.init()).get(type);
    return app.get(ExternalContextCreator).create(instance, instance.deposit, 'deposit');
  }

  it.each(['base class', 'subclass', 'override', 'application'])(
    'holds the lock of super until a transaction interceptor of the %s has committed',
    async (position) => {
      const at = (each: string) => UseInterceptors(...(each === position ? [transaction] : []));
      @at('base class')
      class Middle extends lockedBase() {}
      @at('subclass')
      class Accounts extends Middle {
        @at('override')
        override async deposit(): Promise<number> {
          await elapse(1);
          return super.deposit();
        }
      }
      const globals = position === 'application' ? [transaction] : [];
      const deposit = await start(
        Accounts,
        globals.map((useValue) => ({ provide: APP_INTERCEPTOR, useValue })),
      );

      expect(await Promise.all([deposit(), deposit(), deposit()])).toEqual([1, 2, 3]);
    },
  );

  it('does so if the base class is a message handler without interceptors too', async () => {
    const Base = lockedBase();
    class Accounts extends Base {
      @MessagePattern('deposit again')
      @UseInterceptors(transaction)
      override deposit(): Promise<number> {
        return super.deposit();
      }
    }
    const deposit = await start(Accounts, [Base]);

    expect(await Promise.all([deposit(), deposit(), deposit()])).toEqual([1, 2, 3]);
  });

  it('can call super twice', async () => {
    @UseInterceptors(transaction)
    class Accounts extends lockedBase() {
      override async deposit(): Promise<number> {
        return (await super.deposit()) + (await super.deposit());
      }
    }
    expect(await (await start(Accounts))()).toBe(2);
  });

  it('takes no lock if it does not call super', async () => {
    const gauge = new Gauge();
    @UseInterceptors(transaction)
    class Accounts extends lockedBase() {
      override deposit(): Promise<number> {
        return gauge.run().then(() => 5);
      }
    }
    const deposit = await start(Accounts);

    expect(await Promise.all([deposit(), deposit(), deposit()])).toEqual([5, 5, 5]);
    expect(gauge.most).toBe(3);
  });

  it.each<[string, MethodDecorator[]]>([
    ['no lock', []],
    ['a lock', [DistributedLock('audit')]],
  ])('releases the lock when super returns if it has no interceptors, and %s of its own', async (_, decorators) => {
    class Accounts extends lockedBase() {
      @Inject(LockService) private readonly locks!: LockService;

      @stack(...decorators)
      override async deposit(): Promise<number> {
        const result = await super.deposit();
        return this.locks.withLock('account', () => result);
      }
    }
    expect(await (await start(Accounts))()).toBe(1);
  });

  it('can lock the key again after super if it holds that key itself, and the inner locks are reentrant', async () => {
    class Base {
      @DistributedLock('account', { reentrant: true })
      async deposit(): Promise<number> {
        return elapse(5, balance + 1);
      }
    }
    @UseInterceptors(transaction)
    class Accounts extends Base {
      @Inject(LockService) private readonly locks!: LockService;

      @DistributedLock('account')
      override async deposit(): Promise<number> {
        const result = await super.deposit();
        return this.locks.withLock('account', { reentrant: true }, () => result);
      }
    }
    const deposit = await start(Accounts);

    expect(await Promise.all([deposit(), deposit(), deposit()])).toEqual([1, 2, 3]);
  });

  describe('with an async super that returns an Observable', () => {
    const query = async () => (balance = await elapse(100, balance + 1));

    function asyncBase(stream: (locks: LockService) => Observable<number>, options: LockOptions = {}) {
      class Base {
        @Inject(LockService) private readonly locks!: LockService;

        @DistributedLock('account', options)
        async deposit(): Promise<Observable<number>> {
          return stream(this.locks);
        }
      }
      return Base;
    }

    type Use = (promised: Promise<Observable<number>>) => Observable<number>;
    it.each<[string, () => Observable<number>, Use, number]>([
      ['that nobody subscribes to', () => from(query()), (promised) => from(promised).pipe(mergeAll()), 3],
      [
        'that it subscribes to at once',
        () => defer(query).pipe(repeat(2)),
        (promised) => from(promised.then(lastValueFrom<number>)),
        6,
      ],
      [
        'that it subscribes to later',
        () => defer(query),
        (promised) => from(promised.then((stream) => elapse(5, stream)).then(lastValueFrom<number>)),
        3,
      ],
    ])(
      'after a timeout during the wait, loses and repeats no step of a stream %s',
      async (_, stream, use, expected) => {
        @UseInterceptors(transaction)
        class Accounts extends asyncBase(stream) {
          override async deposit(): Promise<Observable<number>> {
            return use(super.deposit()).pipe(timeout(20));
          }
        }
        const deposit = await start(Accounts);

        await Promise.allSettled([deposit(), deposit(), deposit(), elapse(1_000)]);
        expect(balance).toBe(expected);
      },
    );

    it('can combine the streams of several calls if it holds their key itself', async () => {
      @UseInterceptors(transaction)
      class Accounts extends asyncBase(() => defer(query), { reentrant: true }) {
        @DistributedLock('account')
        override async deposit(): Promise<Observable<number>> {
          return concat(await super.deposit(), await super.deposit()).pipe(last());
        }
      }
      const deposit = await start(Accounts);

      expect(await Promise.all([deposit(), deposit(), deposit()])).toEqual([2, 4, 6]);
    });

    it("fails with onLost: 'throw' after a loss during the stream", async () => {
      const lose = (locks: LockService) => defer(() => locks.forceRelease('account').then(query));
      @UseInterceptors(transaction)
      class Accounts extends asyncBase(lose, { onLost: 'throw' }) {
        override deposit(): Promise<Observable<number>> {
          return super.deposit();
        }
      }
      await expect((await start(Accounts))()).rejects.toMatchObject({ code: 'LOCK_LOST' });
    });
  });

  describe.each(['observable', 'promise'] as const)('with a stream of super that is returned as %s', (returns) => {
    type Stream = Observable<unknown>;

    interface Setup {
      readonly source: Stream;
      readonly endless?: boolean;
      /** What the override does with the stream. */
      readonly operator?: (stream: Stream) => Stream;
      readonly decorators?: MethodDecorator[];
    }

    /** Starts a handler with an interceptor that times out after 1 s. */
    async function startWith({ source, endless = false, operator = identity, decorators = [] }: Setup) {
      const store = memoryStore();
      class Base {
        @DistributedLock('account', { returns, endless })
        deposit(): Stream | Promise<Stream> {
          return returns === 'promise' ? Promise.resolve(source) : source;
        }
      }
      @UseInterceptors({ intercept: (_context, next) => next.handle().pipe(timeout(1_000)) })
      class Accounts extends Base {
        @stack(...decorators)
        override async deposit(): Promise<Stream> {
          return operator(await super.deposit());
        }
      }
      const deposit = await start(Accounts, [], store);
      return { deposit, isFree: async () => (await store.inspect('account')) === undefined };
    }

    it('keeps the lock for the step in flight after its own timeout, which it does not delay', async () => {
      const source = defer(async () => (balance = await elapse(100, balance + 1))).pipe(repeat());
      const { deposit, isFree } = await startWith({ source, operator: timeout(20) });
      const begun = performance.now();
      const calls = [deposit(), deposit(), deposit()].map((call) => expect(call).rejects.toThrow('Timeout'));

      await calls[0];
      expect(performance.now() - begun).toBe(20);
      await Promise.all([...calls, elapse(1_000)]);
      expect([balance, await isFree()]).toEqual([3, true]);
    });

    it('releases the lock if that step fails', async () => {
      const source = defer(() => elapse(100).then(() => Promise.reject(new Error('the query failed'))));
      const { deposit, isFree } = await startWith({ source, operator: timeout(20) });

      await expect(deposit()).rejects.toThrow('Timeout');
      expect([await isFree(), await elapse(100).then(isFree)]).toEqual([false, true]);
    });

    it('releases the lock when it has taken the values that it needs', async () => {
      const { deposit, isFree } = await startWith({ source: concat(timer(5), NEVER), operator: take(1) });

      expect(await deposit()).toBe(0);
      await elapse(1);
      expect(await isFree()).toBe(true);
    });

    it.each<[string, Partial<Setup>]>([
      ['super is endless', { endless: true }],
      ['its own lock is endless', { decorators: [DistributedLock('feed', { endless: true })] }],
      ['it has @Sse()', { decorators: [Sse()] }],
    ])('releases the lock as soon as its subscriber leaves if %s', async (_, setup) => {
      const { deposit, isFree } = await startWith({ source: NEVER, ...setup });

      await expect(deposit()).rejects.toThrow('Timeout');
      await elapse(1);
      expect(await isFree()).toBe(true);
    });
  });
});

describe('the Observable of a service whose subscriber leaves', () => {
  useVirtualTime();

  @Injectable()
  class Feeds {
    @DistributedLock('key')
    step(): Observable<void> {
      return defer(() => elapse(100));
    }

    @DistributedLock('key', { abortOnDisconnect: true })
    abortableStep(): Observable<void> {
      return defer(() => elapse(100));
    }

    @DistributedLock('key', { endless: true })
    feed(): Observable<void> {
      return NEVER;
    }
  }

  it.each([
    ['step', false],
    ['abortableStep', false],
    ['feed', true],
  ] as const)('%s() has released its lock right away: %s', async (name, isFree) => {
    const app = await Test.createTestingModule({ imports: [lockModule()], providers: [Feeds] })
      .setLogger(silent)
      .compile();
    const subscription = app.get(Feeds)[name]().subscribe();
    await elapse(10);
    subscription.unsubscribe();
    await elapse(10);
    expect(await keysOf(app).free('key')).toBe(isFree);
    await elapse(100);
    expect(await keysOf(app).free('key')).toBe(true);
    await app.close();
  });
});

describe.each(http1Platforms)('on %s', (_, { adapter, open }) => {
  let gate: Gate;
  /** Suspends the step that runs beside the payment. */
  let otherStep: Gate;
  let balance: number;
  let paid: number;

  async function pay(): Promise<string> {
    if (balance < 100) return 'refused';
    await gate.pass();
    balance -= 100;
    paid += 100;
    return 'paid';
  }

  @Injectable()
  class Payments {
    @DistributedLock('account')
    pay(): Observable<string> {
      return defer(pay);
    }
  }

  class PassThrough implements NestInterceptor {
    intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
      return next.handle();
    }
  }

  @Controller()
  @UseInterceptors(PassThrough)
  class Shop {
    @Inject(Payments) private readonly payments!: Payments;

    @Get('declared')
    @DistributedLock('account')
    declared(): Observable<string> {
      return defer(pay);
    }

    @Get('async')
    @DistributedLock('account')
    async undeclared(): Promise<Observable<string>> {
      return defer(pay);
    }

    @Get('concurrent')
    @DistributedLock('account')
    concurrent(): Observable<unknown> {
      return of(
        () => otherStep.pass(),
        () => pay() as Promise<unknown>,
      ).pipe(mergeMap((step) => step()));
    }

    @Get('service')
    service(): Observable<string> {
      return this.payments.pay();
    }

    @Get('plain')
    plain(): string {
      return CurrentRequest.get() === undefined ? 'no scope' : 'a scope';
    }
  }

  async function start() {
    [gate, otherStep, balance, paid] = [new Gate(), new Gate(), 100, 0];
    const module = await Test.createTestingModule({
      imports: [lockModule()],
      controllers: [Shop],
      providers: [Payments],
    })
      .setLogger(silent)
      .compile();
    const app = module.createNestApplication(adapter(), { logger: false });
    return { app, url: await listen(app) };
  }

  it.each(['declared', 'async', 'concurrent', 'service'])(
    'a client that disconnects from /%s and sends again pays once',
    async (path) => {
      const { app, url } = await start();
      const disconnected = watchDisconnects(app);
      const first = open(url, path);
      await gate.reached;
      first.leave();
      await disconnected();
      otherStep.open();
      await nextTurn();
      const second = open(url, path);
      await until(async () => (await keysOf(app).waiting('account')) === 1).finally(() => gate.open());
      expect((await second.answer).status).toBe(200);
      expect([paid, balance]).toEqual([100, 0]);
      await app.close();
    },
  );

  it('a route without a lock opens no scope, even beside a locked one under a controller interceptor', async () => {
    const { app, url } = await start();
    expect((await open(url, 'plain').answer).body).toBe('no scope');
    await app.close();
  });
});

import { afterEach, describe, expect, it } from '@jest/globals';
import { Inject, Injectable, Module, NotFoundException, type OnModuleInit, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Test, type TestingModule } from '@nestjs/testing';
import { Observable, firstValueFrom, interval, lastValueFrom, map, of, range, take, throwError, toArray } from 'rxjs';
import { DistributedLock, LockKey, LockModule, LockService, type LockModuleOptions } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { elapse, Gate, until } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

let app: TestingModule | undefined;

afterEach(async () => {
  await app?.close();
  app = undefined;
});

async function start<T>(
  provider: Type<T>,
  options: Partial<LockModuleOptions> = {},
): Promise<{ it: T; locks: LockService }> {
  app = await Test.createTestingModule({
    imports: [LockModule.forRoot({ store: memoryStore(), wait: '1s', ...options } as LockModuleOptions)],
    providers: [provider],
  })
    .setLogger(silent)
    .compile();
  await app.init();
  return { it: await app.resolve(provider), locks: app.get(LockService) };
}

/** Counts concurrent calls. */
class Gauge {
  running = 0;
  most = 0;
  async run<T>(body: () => T | Promise<T>): Promise<T> {
    this.running += 1;
    this.most = Math.max(this.most, this.running);
    try {
      await elapse(5);
      return await body();
    } finally {
      this.running -= 1;
    }
  }
}

describe('@DistributedLock on a service', () => {
  it('never overlaps calls with the same key, and runs different keys concurrently', async () => {
    const gauges: Record<string, Gauge> = { '1': new Gauge(), '2': new Gauge() };
    const all = new Gauge();
    @Injectable()
    class Service {
      @DistributedLock('order:<orderId>')
      async pay(orderId: string): Promise<string> {
        return all.run(() => (gauges[orderId] as Gauge).run(() => orderId));
      }
    }
    const { it: service } = await start(Service);
    const results = await Promise.all(['1', '1', '2', '1', '2'].map((id) => service.pay(id)));
    expect(results).toEqual(['1', '1', '2', '1', '2']);
    expect([gauges['1']?.most, gauges['2']?.most, all.most]).toEqual([1, 1, 2]);
  });

  it('keeps the properties with which another decorator has marked the function', () => {
    const mark = Symbol('mark');
    const Marked: MethodDecorator = (_target, _name, { value }) =>
      void Object.defineProperty(value, mark, { value: true });
    class Service {
      @DistributedLock('order')
      @Marked
      async pay(): Promise<void> {}
    }
    expect(Reflect.get(Service.prototype.pay, mark)).toBe(true);
  });

  it("rethrows the method's error unchanged", async () => {
    const error = new NotFoundException('no such order');
    @Injectable()
    class Service {
      @DistributedLock('k')
      async fail(): Promise<void> {
        throw error;
      }
    }
    const { it: service, locks } = await start(Service);
    await expect(service.fail()).rejects.toBe(error);
    await expect(locks.inspect('k')).resolves.toBeUndefined();
  });

  it('does not run the method when the key cannot be derived', async () => {
    let runs = 0;
    @Injectable()
    class Service {
      @DistributedLock('user:<_user.id>')
      async template(_user: { id?: unknown } | null): Promise<void> {
        runs += 1;
      }
      @DistributedLock(() => [])
      async none(): Promise<void> {
        runs += 1;
      }
    }
    const { it: service } = await start(Service);
    for (const user of [null, {}, { id: null }, { id: '' }, { id: {} }]) {
      await expect(service.template(user)).rejects.toMatchObject({ code: 'LOCK_KEY' });
    }
    await expect(service.none()).rejects.toMatchObject({ code: 'LOCK_KEY' });
    expect(runs).toBe(0);
    await service.template({ id: 0 });
    expect(runs).toBe(1);
  });

  it('rejects an awaited nested call for the same key when its wait ends, and keeps the outer lock', async () => {
    const held: boolean[] = [];
    @Injectable()
    class Service {
      @Inject(LockService) private readonly locks!: LockService;
      @DistributedLock('a')
      async outer(inner: 'same' | 'other' | 'reentrant'): Promise<unknown> {
        try {
          return await this[inner]();
        } finally {
          held.push((await this.locks.inspect('a')) !== undefined);
        }
      }
      @DistributedLock('a', { wait: '20ms' })
      async same(): Promise<void> {}
      @DistributedLock('b')
      async other(): Promise<void> {
        throw new Error('in b');
      }
      @DistributedLock('a', { reentrant: true })
      async reentrant(): Promise<string> {
        return 'ran';
      }
    }
    const { it: service, locks } = await start(Service);
    await expect(service.outer('same')).rejects.toMatchObject({ code: 'LOCK_REENTRANCY' });
    await expect(service.outer('other')).rejects.toThrow('in b');
    await expect(service.outer('reentrant')).resolves.toBe('ran');
    expect(held).toEqual([true, true, true]);
    expect([await locks.inspect('a'), await locks.inspect('b')]).toEqual([undefined, undefined]);
  });

  it('never overlaps siblings within one async context', async () => {
    const gauge = new Gauge();
    @Injectable()
    class Service {
      @DistributedLock('outer')
      async outer(): Promise<void> {
        await Promise.all([this.inner('1'), this.inner('1')]);
      }
      @DistributedLock('inner:<_id>')
      async inner(_id: string): Promise<void> {
        await gauge.run(() => undefined);
      }
    }
    const { it: service } = await start(Service);
    await service.outer();
    expect(gauge.most).toBe(1);
  });

  it('skips, returns a fallback or throws when the key is contended, and reports the holder', async () => {
    @Injectable()
    class Service {
      @DistributedLock('k', { onContended: 'skip', wait: 0 })
      async skip(): Promise<string | undefined> {
        return 'ran';
      }
      @DistributedLock('k', { onContended: ({ keys }) => `busy: ${keys.join()}`, wait: 0 })
      async instead(): Promise<string> {
        return 'ran';
      }
      @DistributedLock('k', { wait: '20ms' })
      async refuse(): Promise<string> {
        return 'ran';
      }
      @DistributedLock('k', { onContended: 'skip', wait: 0 })
      observe(): Observable<string> {
        return of('ran');
      }
      @DistributedLock('k', { onContended: 'skip', wait: 0 })
      async *iterate(): AsyncGenerator<string> {
        yield 'ran';
      }
    }
    const { it: service, locks } = await start(Service, { instance: 'web-1' });
    const calls = async () => [
      await service.skip(),
      await service.instead(),
      await lastValueFrom(service.observe().pipe(toArray())),
      await collect(service.iterate()),
    ];
    const lock = await locks.acquire('k');
    expect(await calls()).toEqual([undefined, 'busy: k', [], []]);
    await expect(service.refuse()).rejects.toMatchObject({
      code: 'LOCK_CONTENDED',
      holder: 'web-1',
      key: 'k',
    });
    await lock.release();
    expect(await calls()).toEqual(['ran', 'ran', ['ran'], ['ran']]);
  });

  it('holds the lock for each subscription to an Observable, until it completes, fails or is unsubscribed', async () => {
    @Injectable()
    class Service {
      @DistributedLock('k')
      stream(kind: string): Observable<number> {
        return kind === 'error' ? throwError(() => new Error('in the stream')) : interval(5).pipe(take(3));
      }
    }
    const { it: service, locks } = await start(Service);
    const held = async () => (await locks.inspect('k')) !== undefined;
    const stream = service.stream('ok');
    expect(await held()).toBe(false);
    const seen = await lastValueFrom(
      stream.pipe(
        map(() => held()),
        toArray(),
      ),
    );
    expect(await Promise.all(seen)).toEqual([true, true, true]);
    expect(await held()).toBe(false);
    await expect(firstValueFrom(service.stream('error'))).rejects.toThrow('in the stream');
    expect(await held()).toBe(false);
    await firstValueFrom(stream);
    await elapse(5);
    expect(await held()).toBe(false);
    const both = await Promise.all([lastValueFrom(stream), lastValueFrom(stream)]);
    expect(both).toEqual([2, 2]);
  });

  it('stops a synchronous Observable when its subscriber unsubscribes', async () => {
    let given = 0;
    @Injectable()
    class Service {
      @DistributedLock('k')
      stream(): Observable<number> {
        return range(0, 1_000).pipe(map((value) => (given = value)));
      }
    }
    const { it: service } = await start(Service);
    await expect(firstValueFrom(service.stream())).resolves.toBe(0);
    expect(given).toBeLessThan(3);
  });

  it('holds the lock while an async iterable runs, until it ends, fails or returns early', async () => {
    @Injectable()
    class Service {
      @Inject(LockService) private readonly locks!: LockService;
      @DistributedLock('k')
      async *numbers(fail: boolean): AsyncGenerator<number> {
        yield 1;
        await expect(this.locks.acquire('k', { wait: 0 })).rejects.toMatchObject({ code: 'LOCK_REENTRANCY' });
        if (fail) throw new Error('in the iteration');
        yield 2;
      }
      @DistributedLock('k')
      async *careful(): AsyncGenerator<string> {
        try {
          yield 'first';
        } catch (error) {
          yield `caught ${(error as Error).message}`;
        }
      }
    }
    const started = await start(Service);
    const service = started.it;
    const held = async () => (await started.locks.inspect('k')) !== undefined;
    expect(await collect(service.numbers(false))).toEqual([1, 2]);
    await expect(collect(service.numbers(true))).rejects.toThrow('in the iteration');
    for await (const number of service.numbers(false)) {
      expect([number, await held()]).toEqual([1, true]);
      break;
    }
    expect(await held()).toBe(false);
    const careful = service.careful();
    await careful.next();
    expect((await careful.throw(new Error('from outside'))).value).toBe('caught from outside');
    expect([(await careful.next()).done, await held()]).toEqual([true, false]);
    const plain = service.numbers(false);
    await plain.next();
    await expect(plain.throw(new Error('from outside'))).rejects.toThrow('from outside');
    expect(await held()).toBe(false);
  });

  it('ends an endless iteration at return(), and lets any other finish its step under the lock', async () => {
    const gate = new Gate();
    async function* slowly(): AsyncGenerator<string> {
      await gate.pass();
      yield 'late';
    }
    @Injectable()
    class Service {
      @DistributedLock('feed', { endless: true })
      async *feed(): AsyncGenerator<string> {
        yield* slowly();
      }
      @DistributedLock('rows')
      async *rows(): AsyncGenerator<string> {
        yield* slowly();
      }
      @DistributedLock('report', { abortOnDisconnect: true })
      async *report(): AsyncGenerator<string> {
        yield* slowly();
      }
    }
    const { it: service, locks } = await start(Service);
    const held = async () => (await locks.list()).map(({ key }) => key).sort();
    const leave = (iterator: AsyncGenerator<string>, step: Promise<unknown>) => Promise.all([step, iterator.return(0)]);
    const [feed, queuedFeed, rows, report] = [service.feed(), service.feed(), service.rows(), service.report()];
    const steps = [feed.next(), queuedFeed.next(), rows.next(), report.next()] as const;
    await until(async () => (await held()).length === 3);

    const ended = [
      { done: true, value: undefined },
      { done: true, value: 0 },
    ];
    const finishing = [leave(rows, steps[2]), leave(report, steps[3])];
    expect(await leave(queuedFeed, steps[1])).toEqual(ended);
    expect(await leave(feed, steps[0])).toEqual(ended);
    expect(await held()).toEqual(['report', 'rows']);
    gate.open();
    for (const each of finishing) expect(await each).toEqual([{ done: false, value: 'late' }, ended[1]]);
    expect(await held()).toEqual([]);
  }, 20_000);

  it('runs a lazy query that starts at then() under the lock, as withLock() does', async () => {
    const query = () =>
      ({ then: (resolve: (key: unknown) => void) => resolve(locks.current()?.key) }) as Promise<unknown>;
    @Injectable()
    class Service {
      @DistributedLock('decorated')
      find(): Promise<unknown> {
        return query();
      }
    }
    const { it: service, locks } = await start(Service);
    expect(await service.find()).toBe('decorated');
    expect(await locks.withLock('manual', query)).toBe('manual');
    expect(await locks.withLock('off', { enabled: false }, query)).toBe('off');
  });

  it('refuses an undeclared stream, and says how to declare it', async () => {
    @Injectable()
    class Service {
      @DistributedLock('k')
      hidden() {
        return of(1) as unknown as Promise<number>;
      }
      @DistributedLock('k')
      async generator(): Promise<AsyncGenerator<number>> {
        return (async function* () {
          yield 1;
        })();
      }
      @DistributedLock('k', { returns: 'observable' })
      told() {
        return of(1) as unknown as Promise<number>;
      }
    }
    const { it: service } = await start(Service);
    await expect(service.hidden()).rejects.toThrow(/set returns: 'observable'/);
    await expect(service.generator()).rejects.toThrow(/set returns: 'asyncIterable'/);
    await expect(firstValueFrom(service.told() as unknown as Observable<number>)).resolves.toBe(1);
  });

  it('acquires several keys in a fixed order, so that calls with opposite orders never deadlock', async () => {
    const balance: Record<string, number> = { a: 100, b: 100 };
    @Injectable()
    class Service {
      @DistributedLock(['account:<from>', 'account:<to>'], { wait: '5s' })
      async move(from: string, to: string): Promise<void> {
        const [a, b] = [balance[from] as number, balance[to] as number];
        await elapse(1);
        balance[from] = a - 1;
        balance[to] = b + 1;
      }
    }
    const { it: service } = await start(Service);
    await Promise.all(Array.from({ length: 40 }, (_, i) => (i % 2 ? service.move('a', 'b') : service.move('b', 'a'))));
    expect(balance).toEqual({ a: 100, b: 100 });
  });

  it('locks only the calls for which the condition is true', async () => {
    @Injectable()
    class Service {
      @Inject(LockService) private readonly locks!: LockService;
      @DistributedLock((amount: number) => `k:${amount}`, { condition: (amount) => amount > 10 })
      async locked(_amount: number): Promise<boolean> {
        return this.locks.current() !== undefined;
      }
    }
    const { it: service } = await start(Service);
    expect([await service.locked(5), await service.locked(50)]).toEqual([false, true]);
  });

  it.each([undefined, null, 0, '', 'false'])('does not run the method if its condition returns %p', async (value) => {
    @Injectable()
    class Service {
      @DistributedLock('k', { condition: () => value as never })
      async pay(): Promise<string> {
        return 'ran';
      }
    }
    const { it: service } = await start(Service);
    await expect(service.pay()).rejects.toThrow('must return true or false');
  });

  it("fails a stream that has lost its lock with onLost: 'throw'", async () => {
    @Injectable()
    class Service {
      @DistributedLock('k', { onLost: 'throw', maxHold: '10ms' })
      observe(): Observable<number> {
        return interval(20).pipe(take(1));
      }
      @DistributedLock('k', { onLost: 'throw', maxHold: '10ms' })
      async *iterate(): AsyncGenerator<number> {
        yield elapse(20, 0);
      }
    }
    const { it: service } = await start(Service);
    await expect(lastValueFrom(service.observe())).rejects.toMatchObject({ code: 'LOCK_LOST' });
    await expect(collect(service.iterate())).rejects.toMatchObject({ code: 'LOCK_LOST' });
  });

  it('locks in the named store if the method has an onContended function', async () => {
    @Injectable()
    class Service {
      @DistributedLock('k', { store: 'jobs', wait: 0, onContended: () => 'busy' })
      async run(): Promise<string> {
        return 'ran';
      }
    }
    const stores = { default: memoryStore(), jobs: memoryStore() };
    const { it: service, locks } = await start(Service, { store: undefined, stores });
    await using _held = await locks.acquire('k', { store: 'jobs' });
    expect(await service.run()).toBe('busy');
  });

  it('refuses an async condition or key function', async () => {
    @Injectable()
    class Service {
      @DistributedLock('k', { condition: (async () => false) as never })
      async condition(): Promise<void> {}
      @DistributedLock((async () => {
        throw new Error('later');
      }) as never)
      async key(): Promise<void> {}
    }
    const { it: service } = await start(Service);
    await expect(service.condition()).rejects.toThrow(/condition returned an object \(Promise\)/);
    await expect(service.key()).rejects.toMatchObject({ code: 'LOCK_KEY' });
  });

  it('leaves no unhandled rejection if an async condition rejects', async () => {
    @Injectable()
    class Service {
      @DistributedLock('k', { condition: (() => Promise.reject(new Error('later'))) as never })
      async run(): Promise<void> {}
    }
    const { it: service } = await start(Service);
    await expect(service.run()).rejects.toThrow(/condition returned an object \(Promise\)/);
    // Node.js reports an unhandled rejection at the end of the turn, and Jest then fails the test.
    await elapse(1);
  });

  it('works from onModuleInit and without HTTP', async () => {
    let during: string | undefined;
    @Injectable()
    class Service implements OnModuleInit {
      @Inject(LockService) private readonly locks!: LockService;
      async onModuleInit(): Promise<void> {
        await this.job();
      }
      @DistributedLock('job')
      async job(): Promise<void> {
        during = this.locks.current()?.key;
      }
    }
    @Module({ imports: [LockModule.forRoot({ store: memoryStore() })], providers: [Service] })
    class AppModule {}
    const context = await NestFactory.createApplicationContext(AppModule, { logger: false });
    expect(during).toBe('job');
    await context.close();
  });

  it("passes the context and the arguments to the module's onContended", async () => {
    @Injectable()
    class Service {
      @DistributedLock('k', { wait: 0 })
      async pay(_order: string, _line: number): Promise<unknown> {
        return 'ran';
      }
      @DistributedLock('k', { wait: 0, onContended: 'skip' })
      async skip(): Promise<unknown> {
        return 'ran';
      }
    }
    const onContended = ({ keys }: { keys: readonly string[] }, ...args: unknown[]) => ['instead', ...keys, ...args];
    const { it: service, locks } = await start(Service, { onContended });
    const lock = await locks.acquire('k');
    expect(await service.pay('o', 7)).toEqual(['instead', 'k', 'o', 7]);
    expect(await service.skip()).toBeUndefined();
    expect(await locks.withLock('k', { wait: 0 }, () => 'ran')).toEqual(['instead', 'k']);
    await lock.release();
  });

  it('passes the context and the arguments to onContended', async () => {
    const told: unknown[] = [];
    @Injectable()
    class Service {
      @DistributedLock('k', {
        wait: 0,
        onContended: ({ keys, waited, context }, order: { readonly id: string }, line: number) => {
          told.push([keys, typeof waited, context, order.id, line]);
          return 'instead';
        },
      })
      async promise(_order: { readonly id: string }, _line: number): Promise<string> {
        return 'ran';
      }

      @DistributedLock('k', { wait: 0, onContended: (_, item: string) => `instead of ${item}` })
      observable(item: string): Observable<string> {
        return of(item);
      }

      @DistributedLock((item: string) => `k${item.length - 1}`.slice(0, 1), {
        wait: 0,
        onContended: (_, item: string) => `instead of ${item}`,
      })
      async *iterable(item: string): AsyncGenerator<string> {
        yield item;
      }

      @DistributedLock('k', {
        wait: 0,
        onContended: (_, item: string) => {
          throw new RangeError(`${item} has to wait`);
        },
      })
      async refused(_item: string): Promise<void> {}
    }
    const { it: service, locks } = await start(Service);
    const holder = await locks.acquire('k');
    expect(await service.promise({ id: '7' }, 3)).toBe('instead');
    expect(await firstValueFrom(service.observable('a'))).toBe('instead of a');
    expect(await collect(service.iterable('b'))).toEqual(['instead of b']);
    await expect(service.refused('c')).rejects.toThrow(new RangeError('c has to wait'));
    await holder.release();
    expect(told).toEqual([[['k'], 'number', undefined, '7', 3]]);
    expect(await service.promise({ id: '7' }, 3)).toBe('ran');
  });

  it('isolates two applications in one process only by their stores', async () => {
    const shared = memoryStore();
    @Injectable()
    class Service {
      @DistributedLock('k', { wait: 0, onContended: 'skip' })
      async run(): Promise<string | undefined> {
        await elapse(20);
        return 'ran';
      }
    }
    const create = () =>
      Test.createTestingModule({ imports: [LockModule.forRoot({ store: shared })], providers: [Service] }).compile();
    const [first, second] = await Promise.all([create(), create()]);
    const results = await Promise.all([first.get(Service).run(), second.get(Service).run()]);
    expect(results).toEqual(['ran', undefined]);
    await Promise.all([first.close(), second.close()]);
  });

  it('locks although an earlier application with the same class had locking disabled', async () => {
    @Injectable()
    class Service {
      @Inject(LockService) private readonly locks!: LockService;
      @DistributedLock('k')
      async isLocked(): Promise<boolean> {
        return (await this.locks.inspect('k')) !== undefined;
      }
    }
    for (const enabled of [false, true]) {
      await app?.close();
      const { it: service } = await start(Service, { enabled });
      expect(await service.isLocked()).toBe(enabled);
    }
  });

  it('names the missing module', async () => {
    @Injectable()
    class Service {
      @DistributedLock('k')
      async run(): Promise<void> {}
    }
    const creating = Test.createTestingModule({ providers: [Service] }).compile();
    await expect(creating).rejects.toThrow('add `imports: [LockModule.forRoot(testLocks().options)]`');
  });
});

describe('misuse of @DistributedLock', () => {
  it.each<[string, () => unknown, RegExp]>([
    [
      'a property',
      () => {
        class A {
          @(DistributedLock('k') as never as PropertyDecorator) x = 1;
        }
        return A;
      },
      /@DistributedLock\('k'\) is on A.x, which is a property/,
    ],
    [
      'a static method',
      () => {
        class A {
          @DistributedLock('k') static async x(): Promise<void> {}
        }
        return A;
      },
      /A.x, which is static/,
    ],
    [
      'a getter',
      () => {
        class A {
          @(DistributedLock('k') as never as MethodDecorator) get x(): number {
            return 1;
          }
        }
        return A;
      },
      /A.x, which is an accessor/,
    ],
    [
      'a class',
      () => {
        @(DistributedLock('k') as never as ClassDecorator)
        class A {}
        return A;
      },
      /is on the class A/,
    ],
    [
      'a generator',
      () => {
        class A {
          @(DistributedLock('k') as never as MethodDecorator) *x(): Generator<number> {
            yield 1;
          }
        }
        return A;
      },
      /async generator/,
    ],
    [
      'a key that names nothing',
      () => {
        class A {
          @DistributedLock('order:<id>') async pay(_orderId: string): Promise<void> {}
        }
        return A;
      },
      /on A.pay: the method has no parameter "id"/,
    ],
    [
      'a wrong option',
      () => {
        class A {
          @DistributedLock('k', { ttl: 'soon' as never }) async x(): Promise<void> {}
        }
        return A;
      },
      /on A.x: ttl is 'soon'/,
    ],
    [
      'an unknown option',
      () => {
        class A {
          @DistributedLock('k', { timeout: 5 } as never) async x(): Promise<void> {}
        }
        return A;
      },
      /on A.x: there is no option "timeout"/,
    ],
    [
      'a signal',
      () => {
        class A {
          @DistributedLock('k', { signal: null } as never) async x(): Promise<void> {}
        }
        return A;
      },
      /no option "signal"/,
    ],
    [
      'another shape than an async method can return',
      () => {
        class A {
          @DistributedLock('k', { returns: 'observable' } as never) async x(): Promise<void> {}
        }
        return A;
      },
      /on A.x: returns is 'observable', but the method is async/,
    ],
    [
      'a wrong condition',
      () => {
        class A {
          @DistributedLock('k', { condition: true } as never) async x(): Promise<void> {}
        }
        return A;
      },
      /condition is true/,
    ],
    [
      'a wrong abortOnDisconnect',
      () => {
        class A {
          @DistributedLock('k', { abortOnDisconnect: 1 } as never) async x(): Promise<void> {}
        }
        return A;
      },
      /on A.x: abortOnDisconnect is 1, but must be true or false/,
    ],
    [
      'a wrong shape',
      () => {
        class A {
          @DistributedLock('k', { returns: 'stream' } as never) async x(): Promise<void> {}
        }
        return A;
      },
      /returns is 'stream'/,
    ],
    [
      'no key',
      () => {
        class A {
          @DistributedLock(undefined as never) async x(): Promise<void> {}
        }
        return A;
      },
      /on A.x/,
    ],
    [
      'an empty list of keys',
      () => {
        class A {
          @DistributedLock([]) async x(): Promise<void> {}
        }
        return A;
      },
      /list of keys is empty/,
    ],
    [
      'a list of templates for other keys',
      () => {
        class A {
          @DistributedLock(['a', 'b'], { template: ['a'] }) async x(): Promise<void> {}
        }
        return A;
      },
      /on A\.x: template is an array of length 1, but the number of keys is 2/,
    ],
    [
      '@LockKey on a constructor',
      () => {
        class A {
          constructor(@LockKey('x') readonly x: string) {}
        }
        return A;
      },
      /constructor parameter/,
    ],
    [
      '@LockKey with a bad name',
      () => {
        class A {
          async x(@LockKey('a.b') _a: string): Promise<void> {}
        }
        return A;
      },
      /must be an identifier/,
    ],
  ])('fails with %s when the class is defined', (_, body, message) => {
    expect(body).toThrow(message);
  });

  it('fails at bootstrap when the named store does not exist', async () => {
    @Injectable()
    class Service {
      @DistributedLock('k', { store: 'jobs' })
      async run(): Promise<void> {}
    }
    await expect(start(Service)).rejects.toThrow(/on Service.run: there is no store "jobs"; the module has "default"/);
  });

  it('throws when Nest did not create the object', async () => {
    class Service {
      @DistributedLock('k')
      async run(): Promise<void> {}
    }
    await expect(new Service().run()).rejects.toThrow(/on Service.run: this object is not a provider/);
    const { run } = new Service();
    await expect(run()).rejects.toThrow(/called without its object/);
  });

  it('names the missing import when the module is not global', async () => {
    @Injectable()
    class Service {
      @DistributedLock('k')
      async run(): Promise<void> {}
    }
    @Module({ providers: [Service] })
    class Feature {}
    const modules = (isGlobal: boolean) =>
      Test.createTestingModule({
        imports: [LockModule.forRootAsync({ useFactory: () => ({ store: memoryStore() }), isGlobal }), Feature],
      })
        .setLogger(silent)
        .compile();
    await expect(modules(false)).rejects.toThrow(/import LockModule.*Feature/s);
    app = await modules(true);
    await expect(app.get(Service).run()).resolves.toBeUndefined();
  });
});

async function collect<T>(iterable: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const value of iterable) all.push(value);
  return all;
}

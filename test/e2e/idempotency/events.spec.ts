import { describe, expect, it, jest } from '@jest/globals';
import { BadRequestException, Controller, Get, Injectable, Param, UseInterceptors } from '@nestjs/common';
import type { NestInterceptor } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { AsyncLocalStorage } from 'node:async_hooks';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { map, merge, Subject, take } from 'rxjs';
import { IDEMPOTENCY_EVENT_NAMES } from '../../../lib/core/engine/reporting/idempotency-events.js';
import {
  header,
  IdempotencyConflictError,
  IdempotencyModule,
  IdempotencyService,
  Idempotent,
  type IdempotencyModuleOptions,
} from '../../../lib/idempotency/index.js';
import { DistributedLock, LockOptionsError, LockService } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { failureOf } from '../../support/failure.js';
import { watchEvents } from '../../support/idempotency-events.js';
import { ErrorLog, lockModule } from '../../support/nest/application.js';
import { http1Platforms, listen } from '../../support/nest/platforms.js';
import { slowAfterFirst } from '../../support/slow.js';
import { elapse, Gate, nextTurn, until } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

const cleanUps = useCleanUps();
const down = (): Promise<never> => Promise.reject(new Error('down'));

let gate: Gate;
const timeouts = new Subject<void>();
/** Ends its requests when the test says so. */
const timeout: NestInterceptor = {
  intercept: (_, next) => merge(next.handle(), timeouts.pipe(map(() => 'timeout'))).pipe(take(1)),
};

@Injectable()
class Payments {
  readonly tenant = 'acme';

  @Idempotent('pay:<this.tenant>:<id>', { store: 'other' })
  async pay(id: number): Promise<number> {
    return id;
  }

  @Idempotent((id: number) => `${id}`, { name: 'ship' })
  @DistributedLock('stock', { wait: 0 })
  async ship(_id: number): Promise<void> {}
}

@Controller()
class Orders {
  @Get('orders/:id')
  @Idempotent(header('Idempotency-Key', { scope: () => 'ann' }), { wait: 0 })
  async order(@Param('id') id: string): Promise<string> {
    await gate.pass();
    return id;
  }

  @Get('refunds/:id')
  @Idempotent('refund:<id>')
  async refund(@Param('id') id: string): Promise<string> {
    await gate.pass();
    return id;
  }

  @Get('impatient/:id')
  @UseInterceptors(timeout)
  @Idempotent('impatient:<0>')
  async impatient(@Param('id') _id: string): Promise<void> {}
}

async function compile(options: Partial<IdempotencyModuleOptions> = {}) {
  const [records, log] = [memoryRecords(), new ErrorLog()];
  const module = await Test.createTestingModule({
    imports: [
      IdempotencyModule.forRoot({
        scope: () => 'user',
        records: { default: records, other: memoryRecords() },
        ...options,
      }),
      lockModule(),
    ],
    providers: [Payments],
    controllers: [Orders],
  })
    .setLogger(log)
    .compile();
  const idempotency = module.get(IdempotencyService);
  const payloads: unknown[] = [];
  for (const name of IDEMPOTENCY_EVENT_NAMES) idempotency.on(name, (event) => payloads.push(event));
  return { module, records, log, idempotency, events: watchEvents(idempotency), payloads };
}

describe('the events of run() and of services', () => {
  useVirtualTime();

  async function start(options: Partial<IdempotencyModuleOptions> = {}) {
    const started = await compile(options);
    cleanUps.push(() => started.module.close());
    await started.module.init();
    return started;
  }

  it('report a run at its end, and each replay, without the result or the fingerprint', async () => {
    const { idempotency, events, payloads } = await start();
    const calls = [1, 2, 3].map(() => idempotency.run('k', { fingerprint: 'card' }, () => elapse(100, 'receipt')));
    await elapse(99);
    expect(events).toEqual([]);
    await Promise.all(calls);
    expect(events).toEqual(['executed', 'replayed', 'replayed']);
    expect(payloads).toStrictEqual(Array(3).fill({ key: 'k', store: 'default', operation: undefined }));
  });

  it('report a failure as a run, and a recorded exception as a replay', async () => {
    const { idempotency, events } = await start();
    const refuse = () => Promise.reject(new BadRequestException());
    await failureOf(idempotency.run('k', down));
    await failureOf(idempotency.run('k', { storeIf: () => true }, refuse));
    await failureOf(idempotency.run('k', refuse));
    expect(events).toEqual(['executed', 'executed', 'replayed']);
  });

  it.each([{ wait: 0 }, { wait: 50 }, { maxWaiters: 0 }])('report a conflict under %j', async (options) => {
    const { idempotency, events } = await start();
    await Promise.all([idempotency.run('k', () => elapse(100)), failureOf(idempotency.run('k', options, down))]);
    expect(events).toEqual(['conflict', 'executed']);
  });

  it('report another fingerprint, during the run and after it', async () => {
    const { idempotency, events } = await start();
    const repeat = () => failureOf(idempotency.run('k', { fingerprint: 2 }, down));
    await Promise.all([idempotency.run('k', { fingerprint: 1 }, () => elapse(100)), repeat()]);
    await repeat();
    expect(events).toEqual(['mismatch', 'executed', 'mismatch']);
  });

  it.each([
    ['is not plain data', {}],
    ['cannot be deserialized', { serialize: String, deserialize: down }],
  ])('report a repeat whose result %s', async (_, options) => {
    const { idempotency, events } = await start();
    await idempotency.run('k', options, () => new URLSearchParams());
    await failureOf(idempotency.run<unknown>('k', options, down));
    expect(events).toEqual(['executed', 'notReplayable']);
  });

  it('report an outage once, however often the store was tried, and without its error', async () => {
    const { idempotency, records, events, payloads } = await start();
    jest.spyOn(records, 'acquire').mockImplementation(down);
    await failureOf(idempotency.run('k', down));
    expect([events, payloads]).toEqual([['unavailable'], [{ key: 'k', store: 'default' }]]);
  });

  it('report a store that cannot be opened for a call before onModuleInit()', async () => {
    const { idempotency, records, events } = await compile({ startupTimeout: 0 });
    jest.spyOn(records, 'open').mockImplementation(down);
    await failureOf(idempotency.run('k', down));
    expect(events).toEqual(['unavailable']);
  });

  it('report a signal as a cancellation, whatever its reason', async () => {
    const { idempotency, events } = await start();
    const controller = new AbortController();
    const cancelled = () => failureOf(idempotency.run('k', { signal: controller.signal }, down));
    const calls = [idempotency.run('k', () => elapse(100)), cancelled()];
    await elapse(10);
    controller.abort(new IdempotencyConflictError('another key', 0));
    await Promise.all([...calls, cancelled()]);
    expect(events).toEqual(['cancelled', 'cancelled', 'executed']);
  });

  it('report a call that its lock has refused as cancelled', async () => {
    const { module, events, payloads } = await start();
    await module.get(LockService).withLock('stock', () => failureOf(module.get(Payments).ship(7)));
    await module.get(Payments).ship(7);
    expect(events).toEqual(['cancelled', 'executed']);
    expect(payloads[0]).toEqual({ key: '7', store: 'default', operation: 'ship' });
  });

  it('report the calls that a shutdown refuses, and at once the one that it leaves running', async () => {
    const { module, idempotency, events, log } = await start({ shutdownTimeout: '100ms' });
    const calls = [idempotency.run('k', () => elapse(5_000)), failureOf(idempotency.run('k', down))];
    await elapse(10);
    await module.close();
    await failureOf(idempotency.run('late', down));
    expect(events).toEqual(['cancelled', 'possibleDuplicate: leaseLost', 'cancelled']);
    expect(log.warnings).toContainEqual(
      expect.stringMatching(/^run\(\), key "k": the shutdown did not wait.*shutdownTimeout/),
    );
    await Promise.all(calls);
    expect(events.slice(3)).toEqual(['executed']);
  });

  it('name the store, and the operation without the values of its placeholders', async () => {
    const { module, payloads } = await start();
    await module.get(Payments).pay(7);
    expect(payloads).toEqual([{ key: 'pay:acme:7', store: 'other', operation: 'pay:<this.tenant>:*' }]);
  });

  describe('report a possible duplicate', () => {
    it.each([
      ['returns', () => elapse(2_000)],
      ['throws', () => elapse(2_000).then(down)],
    ])('if the lease has expired when the callback %s', async (_, callback) => {
      const { idempotency, records, events, payloads } = await start({ lockTtl: 1_000 });
      jest.spyOn(records, 'extend').mockReturnValue(new Promise(() => undefined));
      await idempotency.run('k', callback).catch(() => undefined);
      expect(events).toEqual(['executed', 'possibleDuplicate: leaseLost']);
      expect(payloads[1]).toStrictEqual({ key: 'k', store: 'default', operation: undefined, reason: 'leaseLost' });
    });

    it('once, as soon as a renewal finds no lease, in the async context of the call', async () => {
      const { idempotency, records, events, log } = await start({ lockTtl: 3_000 });
      const [request, seen] = [new AsyncLocalStorage<string>(), [] as unknown[]];
      idempotency.on('possibleDuplicate', () => seen.push(request.getStore()));
      const call = request.run('request 1', () => idempotency.run('k', () => elapse(10_000)));
      await elapse(10);
      // Empties the memory store, like a restart of Redis.
      await records.close();
      await elapse(1_000);
      expect([events, seen]).toEqual([['possibleDuplicate: leaseLost'], ['request 1']]);
      expect(log.warnings).toEqual([expect.stringMatching(/key "k": the lease expired or was deleted/)]);
      await call;
      expect(events).toEqual(['possibleDuplicate: leaseLost', 'executed']);
    });

    describe('in a partition', () => {
      /** Cuts an application off from its store, in which another can then take the key over. */
      async function startCutOff(from: number, until: number) {
        const { records: server, idempotency: other } = await start();
        const since = performance.now();
        const isCut = (): boolean => performance.now() - since >= from && performance.now() - since < until;
        const { records, idempotency, events } = await start({ lockTtl: '20s' });
        for (const method of ['acquire', 'complete', 'release', 'extend'] as const) {
          const send = server[method].bind(server) as (...args: unknown[]) => Promise<never>;
          records[method] = (...args: unknown[]) => (isCut() ? down() : send(...args));
        }
        return { idempotency, events, other };
      }

      it('once no renewal has been confirmed for lockTtl', async () => {
        const { idempotency, events } = await startCutOff(10_000, Infinity);
        const call = failureOf(idempotency.run('k', () => elapse(40_000).then(down)));
        await elapse(26_000);
        expect(events).toEqual([]);
        await elapse(2_000);
        expect(events).toEqual(['possibleDuplicate: leaseLost']);
        await call;
      });

      it('if the callback throws just after the lease has expired', async () => {
        const { idempotency, events } = await startCutOff(100, Infinity);
        await failureOf(idempotency.run('k', () => elapse(20_010).then(down)));
        expect(events).toEqual(['executed', 'possibleDuplicate: leaseLost']);
      });

      it('if another call has recorded an equal result in the meantime', async () => {
        const { idempotency, other, events } = await startCutOff(100, 23_000);
        const callback = jest.fn(() => undefined);
        await Promise.all([
          idempotency.run('k', () => elapse(8_000)),
          elapse(200).then(() => other.run('k', callback)),
        ]);
        expect([callback.mock.calls.length, events]).toEqual([1, ['executed', 'possibleDuplicate: leaseLost']]);
      });

      it('but not if the lease outlasts it', async () => {
        const { idempotency, events } = await startCutOff(25_000, 38_000);
        await idempotency.run('k', () => elapse(60_000));
        expect(events).toEqual(['executed']);
      });
    });

    it('if the record cannot be stored', async () => {
      const { idempotency, records, events } = await start();
      for (const method of ['complete', 'extend'] as const) jest.spyOn(records, method).mockImplementation(down);
      expect(await idempotency.run('k', () => elapse(5_000, 'ran'))).toBe('ran');
      expect(events).toEqual(['executed', 'possibleDuplicate: notRecorded']);
    });

    it.each([
      ['record', () => elapse(1_050)],
      ['release', () => elapse(1_050).then(down)],
    ])("but not if the call's own %s overtakes a renewal", async (_, callback) => {
      const { idempotency, records, events } = await start({ lockTtl: 3_000 });
      const extend = records.extend.bind(records);
      records.extend = (...args) => elapse(100).then(() => extend(...args));
      await idempotency.run('k', callback).catch(() => undefined);
      await elapse(1_000);
      expect(events).toEqual(['executed']);
    });
  });

  it('cannot affect a call or other listeners, and end when their listener unsubscribes', async () => {
    const { idempotency, log } = await start();
    const listener = jest.fn();
    idempotency.on('executed', () => {
      throw new Error('broken\nlistener');
    });
    // eslint-disable-next-line @typescript-eslint/no-misused-promises -- an async listener is the case under test
    idempotency.on('replayed', down);
    const stop = idempotency.on('executed', listener);
    expect([await idempotency.run('k', () => 1), await idempotency.run('k', () => 2)]).toEqual([1, 1]);
    stop();
    await idempotency.run('other', () => 3);
    expect(listener).toHaveBeenCalledTimes(1);
    expect(log.errors).toEqual([
      expect.stringMatching(/^A listener of the idempotency event "executed" failed: .*broken\\u000alistener/),
      expect.stringMatching(/^A listener of the idempotency event "replayed" failed: .*down/),
    ]);
  });

  it('refuse an unknown name, and list the valid ones', async () => {
    const { idempotency } = await start();
    const subscribeToLost = () => idempotency.on('lost' as never, () => undefined);
    expect(subscribeToLost).toThrow(LockOptionsError);
    expect(subscribeToLost).toThrow(/there is no event 'lost'. Valid events: executed, .*, possibleDuplicate/);
  });

  it('are published on diagnostics channels of their own', async () => {
    const { idempotency, records } = await start();
    const published: unknown[] = [];
    const onEvent = (event: unknown, name: string | symbol): void => void published.push([name, event]);
    for (const name of ['unavailable', 'idempotency:unavailable', 'idempotency:possible-duplicate']) {
      subscribe(`nestjs-distributed-lock:${name}`, onEvent);
      cleanUps.push(() => unsubscribe(`nestjs-distributed-lock:${name}`, onEvent));
    }
    jest.spyOn(records, 'complete').mockImplementation(down);
    await idempotency.run('a', () => 1);
    jest.spyOn(records, 'acquire').mockImplementation(down);
    await failureOf(idempotency.run('b', () => 1));
    expect(published).toEqual([
      ['nestjs-distributed-lock:idempotency:possible-duplicate', { key: 'a', store: 'default', reason: 'notRecorded' }],
      ['nestjs-distributed-lock:idempotency:unavailable', { key: 'b', store: 'default' }],
    ]);
  });
});

slowAfterFirst(describe, http1Platforms)('the events of routes on %s', (_, { adapter }) => {
  async function start(options: Partial<IdempotencyModuleOptions> = {}) {
    gate = new Gate();
    const started = await compile(options);
    const app = started.module.createNestApplication(adapter(), { logger: false });
    cleanUps.push(() => app.close());
    const url = await listen(app);
    const get = async (path: string, key?: string) =>
      (await fetch(`${url}/${path}`, { headers: { connection: 'close', ...(key && { 'Idempotency-Key': key }) } }))
        .status;
    return { ...started, get };
  }

  it('match the responses, and name the route of a header() key', async () => {
    const { get, records, events, payloads } = await start({ maxSize: 5 });
    const first = get('orders/7', 'a');
    await gate.reached;
    expect(await get('orders/7', 'a')).toBe(409);
    gate.open();
    expect([await first, await get('orders/7', 'a'), await get('orders/8', 'a')]).toEqual([200, 200, 422]);
    expect([await get('orders/too-long', 'b'), await get('orders/too-long', 'b')]).toEqual([200, 410]);
    jest.spyOn(records, 'acquire').mockImplementation(down);
    expect([await get('orders/7', 'c'), await get('orders/without-a-key')]).toEqual([503, 400]);
    expect(events).toEqual([
      'conflict',
      'executed',
      'replayed',
      'mismatch',
      'executed',
      'notReplayable',
      'unavailable',
    ]);
    expect(payloads[0]).toEqual({
      key: '["GET /orders/:id","ann","a"]',
      store: 'default',
      operation: 'GET /orders/:id',
    });
  });

  it('report a direct call that finds the response of a request', async () => {
    const { module, get, events } = await start();
    gate.open();
    await get('refunds/7');
    await failureOf(module.get(Orders).refund('7'));
    expect(events).toEqual(['executed', 'notReplayable']);
  });

  it('report a request that has ended during its wait as cancelled', async () => {
    const { get, records, events } = await start();
    const acquire = records.acquire.bind(records);
    records.acquire = (...args) => gate.pass().then(() => acquire(...args));
    const status = get('impatient/7');
    await gate.reached;
    timeouts.next();
    await status;
    gate.open();
    await until(() => events.length > 0);
    await nextTurn();
    expect(events).toEqual(['cancelled']);
  });
});

import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { EventEmitter } from 'node:events';
import { concatMap, lastValueFrom, mergeMap, of, tap, toArray, type Observable } from 'rxjs';
import {
  DistributedLock,
  LockContendedError,
  LockLostError,
  LockModule,
  LockReentrancyError,
  LockService,
  WithoutOverlapping,
} from '../../../lib/index.js';
import { fakeLockService, withTestLocks } from '../../../lib/testing/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { VirtualFleet, type Outcome } from '../../support/fakes/virtual-fleet.js';

let fleet: VirtualFleet;
let locks: LockService;

beforeEach(() => {
  fleet = new VirtualFleet();
  locks = fleet.start();
});

describe('a reentrant call', () => {
  it.each([
    ['its ttl', { ttl: '500ms', renew: false }, ['a']],
    ['maxHold', { maxHold: '500ms' }, ['a']],
    ['its ttl, also with a further key', { ttl: '500ms', renew: false }, ['a', 'b']],
  ])('throws LockLostError when its ancestor has outlived %s', async (_, options, keys) => {
    const write = jest.fn();
    const call = fleet.track(
      locks.withLock('a', options, async () => {
        await fleet.sleep(600);
        await locks.withLock(keys, { reentrant: true }, write);
      }),
    );
    await fleet.clock.advance(600);
    expect(write).not.toHaveBeenCalled();
    expect(call.error).toBeInstanceOf(LockLostError);
  });

  it('no longer holds the key after its own release, which leaves the outer lock alone', async () => {
    await locks.withLock('a', (outer) =>
      locks.withLock('a', { reentrant: true }, async (inner) => {
        await Promise.all([inner.release(), inner.release()]);
        expect([inner.held, outer.held]).toEqual([false, true]);
      }),
    );
  });

  it('acquires the key again after its ancestor has released it', async () => {
    await locks.withLock('a', async (outer) => {
      await outer.release();
      expect(locks.current()).toBeUndefined();
      expect(await locks.withLock('a', { reentrant: true }, () => locks.inspect('a'))).toBeDefined();
    });
  });

  it("is never made by acquire(), tryAcquire() or campaign(), whatever the module's default", async () => {
    const service = fakeLockService({ reentrant: true });
    await service.withLock('a', async () => {
      expect(await service.tryAcquire('a')).toBeNull();
      await expect(service.acquire('a', { wait: 0 })).rejects.toThrow(LockReentrancyError);
      await expect(service.campaign('a', { wait: 0 }, jest.fn())).rejects.toThrow(LockReentrancyError);
    });
  });

  it('with a further key has a smaller token than the next holder', async () => {
    const [nested, next] = await Promise.all([
      locks.withLock('a', () => locks.withLock(['a', 'b'], { reentrant: true }, (lock) => lock.fencingToken)),
      locks.withLock('a', (lock) => lock.fencingToken),
    ]);
    expect(next).toBeGreaterThan(nested);
  });
});

describe('a nested call without reentrant', () => {
  class Orders extends EventEmitter {
    @DistributedLock('order:<id>')
    async pay(id: number): Promise<void> {
      this.emit('paid', id);
      await fleet.sleep(100);
    }

    @DistributedLock('order:<id>')
    async ship(id: number): Promise<string> {
      return `shipped ${id}`;
    }
  }

  it('runs after the holder when an event listener makes it', async () => {
    const orders = withTestLocks(new Orders(), locks);
    let shipment: Outcome<string> | undefined;
    orders.on('paid', (id: number) => (shipment = fleet.track(orders.ship(id))));
    void orders.pay(7);
    await fleet.clock.advance(100);
    expect(shipment).toEqual({ value: 'shipped 7', settledAt: 100 });
  });

  it('queues behind earlier callers when the holder does not await it', async () => {
    const order: string[] = [];
    void locks.withLock('a', async () => {
      await fleet.sleep(50);
      fleet.track(locks.withLock('a', () => order.push('nested')));
      await fleet.sleep(50);
      order.push('holder');
    });
    void locks.withLock('a', () => order.push('earlier'));
    await fleet.clock.advance(100);
    expect(order).toEqual(['holder', 'earlier', 'nested']);
  });

  it.each<[string, () => Promise<unknown>]>([
    ['withLock()', () => locks.withLock('a', { wait: 300 }, jest.fn())],
    ['several keys', () => locks.withLock(['a', 'b'], { wait: 300 }, jest.fn())],
    ['acquire()', () => locks.acquire('a', { wait: 300 })],
  ])('throws LockReentrancyError when its wait ends behind its ancestor (%s)', async (_, nested) => {
    const call = fleet.track(locks.withLock('a', nested));
    await fleet.clock.advance(300);
    expect(call).toEqual({ error: expect.any(LockReentrancyError), settledAt: 300 });
    expect(await locks.list()).toEqual([]);
  });

  describe.each([0, 300])('that handles contention (wait: %d)', (wait) => {
    const body = () => 'ran';

    class Cache {
      @DistributedLock('a', { wait, onContended: 'skip' })
      async refresh(): Promise<string | undefined> {
        return body();
      }
    }

    it.each<[string, () => Promise<unknown>, unknown]>([
      ['a decorated method', () => withTestLocks(new Cache(), locks).refresh(), undefined],
      ["onContended: 'skip'", () => locks.withLock('a', { wait, onContended: 'skip' }, body), undefined],
      ['several keys', () => locks.withLock(['0', 'a'], { wait, onContended: 'skip' }, body), undefined],
      ['an onContended function', () => locks.withLock('a', { wait, onContended: () => 'busy' }, body), 'busy'],
      ['tryAcquire()', () => locks.tryAcquire('a', { wait }), null],
    ])('treats its ancestor like any other holder (%s)', async (_, nested, value) => {
      const contended = jest.fn();
      locks.on('contended', contended);
      let call: Outcome<unknown> | undefined;
      void locks.withLock('a', () => {
        call = fleet.track(nested());
        return fleet.sleep(400);
      });
      await fleet.clock.advance(400);
      expect(call).toEqual({ value, settledAt: wait });
      expect(contended).toHaveBeenCalledTimes(1);
    });
  });

  it('is skipped as an overlap if it is a job', async () => {
    class Reports {
      @WithoutOverlapping('job')
      async send(): Promise<unknown> {
        return (await this.send()) ?? 'skipped';
      }
    }
    expect(await withTestLocks(new Reports(), locks).send()).toBe('skipped');
  });

  it('is ordinary contention, without a warning, once its ancestor has released the key', async () => {
    let nested: Outcome<unknown> | undefined;
    const warned = jest.fn();
    locks.on('nestedWait', warned);
    void locks.withLock('a', async () => {
      nested = fleet.track(locks.withLock('a', { wait: '2s' }, jest.fn()));
      await fleet.sleep(100);
    });
    void locks.withLock('a', () => fleet.sleep(3_000));
    await fleet.clock.advance(3_000);
    expect(nested).toEqual({ error: expect.any(LockContendedError), settledAt: 2_000 });
    expect(warned).not.toHaveBeenCalled();
  });

  it.each([5_000, Infinity])('warns once after a second behind its ancestor (wait: %d)', async (wait) => {
    const warn = jest.fn();
    const module = Test.createTestingModule({
      imports: [LockModule.forRoot({ store: fleet.store, clock: fleet.clock })],
    });
    const app = await module.setLogger({ ...silent, warn }).compile();
    const service = app.get(LockService);
    const keys: string[] = [];
    service.on('nestedWait', ({ key }) => keys.push(key));
    void service.withLock('a', async () => {
      fleet.track(service.withLock('a', { wait }, jest.fn()));
      await fleet.sleep(4_000);
    });
    await fleet.clock.advance(999);
    expect(keys).toEqual([]);
    await fleet.clock.advance(1);
    expect(keys).toEqual(['a']);
    await fleet.clock.advance(3_000);
    expect(keys).toEqual(['a']);
    expect(warn.mock.calls.map(([message]) => message)).toEqual([expect.stringContaining('reentrant')]);
    await app.close();
  });
});

describe('the subscriber of a locked Observable', () => {
  class Documents {
    @DistributedLock('document', { returns: 'observable' })
    load(): Observable<number> {
      return of(1, 2, 3);
    }

    @DistributedLock('document')
    async save(): Promise<number> {
      await fleet.sleep(100);
      return fleet.clock.now();
    }

    @DistributedLock('document', { reentrant: true })
    async saveReentrant(): Promise<number> {
      await fleet.sleep(100);
      return fleet.clock.now();
    }
  }

  it.each([
    ['save', (save: () => Promise<number>) => concatMap(save)],
    ['saveReentrant', (save: () => Promise<number>) => mergeMap(save)],
  ] as const)('calls %s() on the same key one at a time', async (method, flatten) => {
    const documents = withTestLocks(new Documents(), locks);
    const saves = documents.load().pipe(
      flatten(() => documents[method]()),
      toArray(),
    );
    const finishTimes = fleet.track(lastValueFrom(saves));
    await fleet.clock.advance(300);
    expect(finishTimes).toEqual({ value: [100, 200, 300], settledAt: 300 });
  });

  it('sees its own lock as the current one', async () => {
    const documents = withTestLocks(new Documents(), locks);
    const seen = new Set<string | undefined>();
    const record = () => void seen.add(locks.current()?.key);
    await locks.withLock('own', () => lastValueFrom(documents.load().pipe(tap({ next: record, complete: record }))));
    expect([...seen]).toEqual(['own']);
  });
});

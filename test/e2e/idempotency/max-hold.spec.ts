import { describe, expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  IdempotencyConflictError,
  IdempotencyModule,
  IdempotencyService,
  Idempotent,
  type IdempotencyModuleOptions,
} from '../../../lib/idempotency/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { failureOf } from '../../support/failure.js';
import { watchEvents } from '../../support/idempotency-events.js';
import { ErrorLog } from '../../support/nest/application.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();
const cleanUps = useCleanUps();

const MAX_HOLD = 1_000;
const hang = (): Promise<never> => new Promise(() => undefined);
const down = (): Promise<never> => Promise.reject(new Error('down'));

@Injectable()
class Payments {
  @Idempotent('pay:<0>', { maxHold: '2s', fingerprint: () => null })
  pay(_id: number, work: () => Promise<string>): Promise<string> {
    return work();
  }
}

async function start({ records = memoryRecords(), ...options }: Partial<IdempotencyModuleOptions> = {}) {
  const log = new ErrorLog();
  const imports = [IdempotencyModule.forRoot({ records, maxHold: MAX_HOLD, ...options })];
  const app = await Test.createTestingModule({ imports, providers: [Payments] })
    .setLogger(log)
    .compile();
  cleanUps.push(() => app.close());
  const idempotency = (await app.init()).get(IdempotencyService);
  return { app, log, idempotency, events: watchEvents(idempotency) };
}

/** Resolves with the result of a promise, and the whole seconds that it has taken. */
async function timed<T>(promise: Promise<T>): Promise<[T, number]> {
  const since = performance.now();
  return [await promise, Math.floor((performance.now() - since) / 1_000)];
}

it.each([
  ['by default', { maxHold: undefined }, {}],
  ["if a call overrides the module's limit", {}, { maxHold: Infinity }],
])('a call that hangs keeps its key %s', async (_, defaults, options) => {
  const { idempotency, events } = await start({ ...defaults, lockTtl: '1h', shutdownTimeout: 0 });
  void idempotency.run('k', options, hang);
  await elapse(48 * 3_600_000);
  await expect(idempotency.run('k', () => 'again')).rejects.toBeInstanceOf(IdempotencyConflictError);
  expect(events).toEqual(['conflict']);
});

it('maxHold is an option of the module, of run() and of the decorator', async () => {
  const { app, idempotency } = await start();
  const payments = app.get(Payments);
  void [idempotency.run('a', hang), idempotency.run('b', { maxHold: '3s' }, hang), payments.pay(7, hang)];
  const again = async () => 'again';
  const repeats = [idempotency.run('a', again), payments.pay(7, again), idempotency.run('b', again)];
  expect(await Promise.all(repeats.map(timed))).toEqual([1, 2, 3].map((seconds) => ['again', seconds]));
});

it.each([0, -1, 'soon'])('a maxHold of %p is refused', async (maxHold) => {
  const { idempotency } = await start();
  await expect(idempotency.run('k', { maxHold: maxHold as never }, hang)).rejects.toThrow(/^run\(\): maxHold is /);
});

it('maxHold counts from the acquisition, and has no effect on a call that ends in time', async () => {
  const { idempotency, events, log } = await start();
  const calls = [
    failureOf(idempotency.run('k', () => elapse(900).then(down))),
    idempotency.run('k', () => elapse(900, 'second')),
    idempotency.run('k', () => 'third'),
  ];
  expect((await Promise.all(calls)).slice(1)).toEqual(['second', 'second']);
  await elapse(5_000);
  expect([events, log.warnings]).toEqual([['executed', 'executed', 'replayed'], []]);
});

it('a call that has ended leaves no timer', async () => {
  const { idempotency } = await start({ maxHold: '1h' });
  const timers = jest.getTimerCount();
  await idempotency.run('k', () => 'ran');
  await elapse(1_000);
  expect(jest.getTimerCount()).toBe(timers);
});

describe.each(['this process', 'another process'])('with repeats in %s', (where) => {
  async function startBoth() {
    const records = memoryRecords();
    const other = await start({ records });
    // Nest has one logger, so the log of this application has the lines of both.
    const own = await start({ records });
    const { idempotency } = where === 'this process' ? own : other;
    const repeat = (callback: () => unknown, wait = 30_000) =>
      idempotency.run('k', { maxHold: Infinity, wait }, callback);
    return { ...own, records, repeat };
  }

  it('maxHold frees the key, stops its renewal, and is reported at once', async () => {
    const { idempotency, records, repeat, events, log } = await startBoth();
    const extend = jest.spyOn(records, 'extend');
    void idempotency.run('k', { lockTtl: '6s' }, hang);
    await elapse(MAX_HOLD - 1);
    await expect(repeat(down, 0)).rejects.toBeInstanceOf(IdempotencyConflictError);
    await elapse(1);
    expect(events.at(-1)).toBe('possibleDuplicate: maxHold');
    expect(await repeat(() => 'repeat', 0)).toBe('repeat');
    await elapse(60_000);
    expect(extend).not.toHaveBeenCalled();
    expect(log.warnings).toEqual([expect.stringMatching(/^run\(\), key "k": .* maxHold \(1000 ms\).* may run too/)]);
  });

  it('a release that fails is retried, but a renewal is not', async () => {
    const { idempotency, records, repeat } = await startBoth();
    jest.spyOn(records, 'release').mockImplementationOnce(down);
    const extend = jest.spyOn(records, 'extend').mockImplementation(() => elapse(500).then(down));
    void idempotency.run('k', { lockTtl: '2700ms' }, hang);
    await elapse(MAX_HOLD + 200);
    expect(await repeat(() => 'repeat', 0)).toBe('repeat');
    await elapse(60_000);
    expect(extend).toHaveBeenCalledTimes(1);
  });

  it('a late result is recorded if no repeat has come, also after a failed write', async () => {
    const { idempotency, records, repeat, events, log } = await startBoth();
    jest.spyOn(records, 'complete').mockImplementationOnce(down);
    expect(await idempotency.run('k', () => elapse(5_000, 'late'))).toBe('late');
    expect(events).toEqual(['possibleDuplicate: maxHold', 'executed']);
    expect(log.warnings).not.toContainEqual(expect.stringContaining('the lease expired'));
    expect(await repeat(() => 'repeat')).toBe('late');
  });

  it.each([
    ['has completed', 0],
    ['is still running', 10_000],
  ])('a late result gives way to a repeat that %s', async (_, duration) => {
    const { idempotency, repeat } = await startBoth();
    const calls = [idempotency.run('k', () => elapse(5_000, 'late')), repeat(() => elapse(duration, 'repeat'))];
    expect([...(await Promise.all(calls)), await repeat(() => 'third')]).toEqual(['repeat', 'repeat', 'repeat']);
  });

  it('a late result waits for a repeat that hangs, with few requests, and is then returned without a record', async () => {
    const { idempotency, records, repeat } = await startBoth();
    const late = idempotency.run('k', () => elapse(5_000, 'late'));
    const repeated = repeat(() => elapse(60_000, 'repeat'));
    await elapse(4_000);
    const acquire = jest.spyOn(records, 'acquire');
    const [result, seconds] = await timed(late);
    expect([result, seconds > 30]).toEqual(['late', true]);
    expect(acquire.mock.calls.length).toBeLessThan(40);
    expect([await repeated, await repeat(down)]).toEqual(['repeat', 'repeat']);
  });

  it("a late failure does not free the repeat's key", async () => {
    const { idempotency, repeat } = await startBoth();
    const late = failureOf(idempotency.run('k', () => elapse(5_000).then(down)));
    const calls = [repeat(() => elapse(10_000, 'repeat')), repeat(() => 'waiting')];
    await late;
    await expect(repeat(() => 'third', 0)).rejects.toBeInstanceOf(IdempotencyConflictError);
    expect(await Promise.all(calls)).toEqual(['repeat', 'repeat']);
  });

  it('maxHold does not free the key while a result is being recorded', async () => {
    const { idempotency, records, repeat, events } = await startBoth();
    const complete = jest.spyOn(records, 'complete').mockImplementation(down);
    const calls = [idempotency.run('k', () => 'first'), repeat(() => 'repeat')];
    await elapse(3 * MAX_HOLD);
    complete.mockRestore();
    expect(await Promise.all(calls)).toEqual(['first', 'first']);
    expect(events).not.toContain('possibleDuplicate: maxHold');
  });
});

describe('after maxHold, a shutdown', () => {
  it('does not wait for the callback, whose result is then tried once', async () => {
    const records = memoryRecords();
    const { app, idempotency, events } = await start({ records });
    const late = timed(idempotency.run('k', () => elapse(5_000, 'late')));
    await elapse(MAX_HOLD);
    expect(await timed(app.close())).toEqual([undefined, 0]);
    jest.spyOn(records, 'complete').mockImplementation(down);
    expect([await late, events]).toEqual([
      ['late', 5],
      ['possibleDuplicate: maxHold', 'executed'],
    ]);
  });

  it('waits for a late result that is being recorded', async () => {
    const records = memoryRecords();
    const { app, idempotency } = await start({ records });
    const complete = records.complete.bind(records);
    records.complete = (...args) => elapse(1_100).then(() => complete(...args));
    const late = idempotency.run('k', () => elapse(5_000, 'late'));
    await elapse(5_010);
    expect(await Promise.all([timed(app.close()), late])).toEqual([[undefined, 2], 'late']);
  });
});

import { describe, expect, it } from '@jest/globals';
import { parseDuration } from '../../../lib/core/options/index.js';
import { DEFAULT_LOCK_OPTIONS, resolveOptions } from '../../../lib/core/options/lock-options.js';
import { resolveModuleOptions } from '../../../lib/lock-module-options.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';

const store = memoryStore();

describe('a duration', () => {
  it.each([
    [5, 5],
    ['5', 5],
    ['500ms', 500],
    ['30s', 30_000],
    ['1.5h', 5_400_000],
    ['2 minutes', 120_000],
    [' 30S\r', 30_000],
    ['1 MIN', 60_000],
  ])('%p parses to %p ms', (given, ms) => {
    expect(parseDuration(given, { min: 0 }, 'ttl', 'here')).toBe(ms);
  });

  it.each([['soon'], [''], [NaN], [-1], ['-5s'], [Infinity], [null], [{}], ['1'.repeat(101)], [true]])(
    '%p is refused with an error that names the option and the call site',
    (given) => {
      expect(() => parseDuration(given, { min: 0 }, 'ttl', '@DistributedLock on Orders.pay')).toThrow(
        expect.objectContaining({
          code: 'LOCK_OPTIONS',
          message: expect.stringMatching(/^@DistributedLock on Orders.pay: ttl is .* must be a duration/),
        }),
      );
    },
  );

  it.each(['1M', '6 M', '1M '])('%p is refused, because it may mean months', (given) => {
    expect(() => parseDuration(given, { min: 0 }, 'retain', 'here')).toThrow(/can mean minutes or months.*'30d'/);
  });
});

describe('lock options', () => {
  const resolve = (given: object) => resolveOptions(DEFAULT_LOCK_OPTIONS, given, 'here');

  it('are independent of one another', () => {
    expect(resolve({ ttl: '5s' })).toEqual({ ...DEFAULT_LOCK_OPTIONS, ttl: 5000 });
    expect(resolve({ renew: false })).toEqual({ ...DEFAULT_LOCK_OPTIONS, renew: false });
    expect(resolve({ wait: undefined })).toEqual(DEFAULT_LOCK_OPTIONS);
  });

  it.each([
    [{ ttl: '5ms' }, /ttl is '5ms', but must be a duration from 10 ms to 365 days/],
    [{ ttl: Infinity }, /ttl/],
    [{ wait: -1 }, /wait is -1/],
    [{ ttl: 1e30 }, /ttl is 1e\+30/],
    [{ minHold: 2000, maxHold: '100ms' }, /minHold is 2000 ms, but must not be longer than maxHold, which is 100 ms/],
    [{ renew: 'yes' }, /renew is 'yes', but must be true or false/],
    [{ maxWaiters: 1.5 }, /maxWaiters is 1.5/],
    [{ onContended: 'ignore' }, /onContended is 'ignore', but must be 'throw', 'skip' or a function/],
    [{ onLost: 'abort' }, /onLost/],
    [{ signal: {} }, /signal is an object \(Object\), but must be an AbortSignal/],
    [{ store: '' }, /store/],
    [{ timeout: 5 }, /there is no option "timeout". Valid options: mode, permits, ttl, renew, wait/],
    [{ tll: 5 }, /no option "tll".*Did you mean "ttl"\?/],
    [{ maxhold: 5 }, /Did you mean "maxHold"\?/],
    [{ onContend: 'skip' }, /Did you mean "onContended"\?/],
    [{ ttlMs: 5 }, /Did you mean "ttl"\?/],
    [{ reentrent: true }, /Did you mean "reentrant"\?/],
    [{ retryStrategyForEverything: true }, /Valid options: [^?]*$/],
    [{ x: true }, /Valid options: [^?]*$/],
    [[], /the options are an array/],
  ])('%p are refused', (given, message) => {
    expect(() => resolve(given)).toThrow(message);
  });
});

describe('module options', () => {
  it('have defaults', () => {
    const resolved = resolveModuleOptions({ store });
    expect(resolved).toMatchObject({
      startupTimeout: 30_000,
      lazyConnect: false,
      shutdownTimeout: 8_000,
      handOff: { max: 100, time: 25 },
      instance: expect.stringMatching(/:\d+$/),
    });
    expect(resolved.defaults).toEqual({
      ...DEFAULT_LOCK_OPTIONS,
      store: 'default',
      isWaitSet: false,
      refusesEnabledLocks: false,
    });
  });

  it('determine the default store', () => {
    expect(resolveModuleOptions({ stores: { jobs: store } }).defaults.store).toBe('jobs');
    expect(resolveModuleOptions({ stores: { jobs: store, default: store } }).defaults.store).toBe('default');
    expect(resolveModuleOptions({ stores: { jobs: store, other: store }, defaultStore: 'other' }).defaults.store).toBe(
      'other',
    );
  });

  it.each<[object | undefined, RegExp]>([
    [undefined, /the options are undefined/],
    [{}, /neither store nor stores is given/],
    [{ store, stores: { a: store } }, /both store and stores are given/],
    [{ stores: {} }, /stores is empty/],
    [{ store: 'redis' }, /store is a string, which is not a store/],
    [{ store: {} }, /no open\(\), no acquire\(\)/],
    [{ stores: { a: store, b: store } }, /none of the stores "a", "b" is the default/],
    [{ stores: { a: store }, defaultStore: 'b' }, /defaultStore is 'b', but the stores are "a"/],
    [{ store, timeout: 1 }, /there is no option "timeout"/],
    [{ store, signal: AbortSignal.abort() }, /there is no option "signal"/],
    [{ store, ttl: 'soon' }, /LockModule: ttl is 'soon'/],
    [{ store, abortOnDisconnect: 'yes' }, /LockModule: abortOnDisconnect is 'yes', but must be true or false/],
    [{ store, lazyConnect: 1 }, /lazyConnect is 1/],
    [{ store, handOff: { max: 5000 } }, /handOff.max is 5000/],
    [{ store, handOff: 5 }, /handOff is 5, but must be an object/],
    [{ store, clock: Date }, /clock is .*, but must be a clock with now\(\) and after\(\)/],
    [{ store, isGlobal: true }, /isGlobal must be set next to useFactory/],
    [{ store, handOff: { count: 1 } }, /there is no option "handOff.count"/],
    [{ sotre: store }, /Did you mean "store"\?/],
    [{ store, interceptor: false }, /interceptor must be set next to useFactory/],
    [{ store, instance: '' }, /instance is ''/],
    [{ store, shutdownTimeout: Infinity }, /shutdownTimeout/],
  ])('%p are refused', (given, message) => {
    expect(() => resolveModuleOptions(given as never)).toThrow(message);
  });
});

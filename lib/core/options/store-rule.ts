import type { LockStore } from '../contract/index.js';
import { methodsMissing, optionError, show, type Rule } from './index.js';

const STORE_METHODS = ['open', 'acquire', 'abandon', 'inspect', 'forceRelease', 'close'] as const;

/** Accepts a store, as returned by `redisStore()` and the other store factories. */
export const storeRule: Rule<LockStore> = (value, name, place) => {
  const missing = methodsMissing(value, STORE_METHODS);
  if (missing.length === 0) return value as LockStore;
  const fix =
    value instanceof Promise
      ? 'Await it in the useFactory of forRootAsync()'
      : 'Pass the result of redisStore(), postgresStore() or another store factory';
  throw optionError(
    place,
    `${name} is ${show(value)}, which is not a store (it has no ${missing.join('(), no ')}()). ${fix}`,
  );
};

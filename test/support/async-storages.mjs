import { AsyncLocalStorage } from 'node:async_hooks';

/** Those that were used since the last {@link disableAsyncStorages}. */
const used = new Set();

for (const method of ['run', 'enterWith']) {
  const original = AsyncLocalStorage.prototype[method];
  AsyncLocalStorage.prototype[method] = function (...args) {
    used.add(this);
    return original.apply(this, args);
  };
}

/**
 * Each test file loads Jest, Nest and the library again, and each of them has a storage. Before Node 24, a process keeps every storage that was
 * used, and all of them make each promise slower: after some dozens of files that took as long as the tests themselves.
 */
export function disableAsyncStorages() {
  for (const storage of used) storage.disable();
  used.clear();
}

import { hostname } from 'node:os';
import { EXCLUSIVE } from '../../core/contract/index.js';
import { optionError, type ResolvedLockOptions } from '../../core/options/index.js';
import type { LockMetadata } from '../../nest/lock-metadata.js';

interface ResolvedLock extends LockMetadata {
  readonly resolved: ResolvedLockOptions;
}

/**
 * Refuses a scheduled method whose locks only make the instances run each tick in turn. It ignores the store, `enabled`
 * and `disabled`, because a test must refuse what production would.
 */
export function refusePlainLocks(label: string, locks: readonly ResolvedLock[], instance: string): void {
  const outermost = locks.at(-1);
  if (outermost === undefined || locks.some((lock) => expectsEveryInstance(lock, instance))) return;
  // Another application's job can have the same class and method, and another job the same lock.
  const key = `'${[outermost.options.template, label].flat().join(':')}'`;
  const { store } = outermost.options;
  const advised = store === undefined ? key : `{ key: ${key}, store: '${store}' }`;
  throw optionError(
    outermost.callSite,
    'the method is scheduled, so every instance would run each tick, one after the other. ' +
      `For one run per tick, add @OnOneInstance(${advised}) above the lock, and keep the lock, so that runs do not overlap. ` +
      'No other job on the store may have that key, in any application. ' +
      "If the lock's key differs between instances, return it from a function instead, as in @DistributedLock(() => key). " +
      'If every instance must run the job in turn, move the lock and the body to a new method, and await that from the scheduled one',
  );
}

/** Whether a lock's options anticipate the calls on other instances. A key function has no template. */
function expectsEveryInstance({ options: { template }, resolved }: ResolvedLock, instance: string): boolean {
  const words = (text: string): string => ` ${text.replace(/[^\p{L}\p{N}]+/gu, ' ')} `;
  // A short process ID, such as a container's 1, appears in many keys by chance.
  const names = [instance, hostname(), ...(process.pid > 99 ? [String(process.pid)] : [])].map(words);
  const differs = (key: string): boolean => key.includes('<') || names.some((name) => words(key).includes(name));
  const keyCanDiffer = template === undefined || [template].flat().some(differs);
  return keyCanDiffer || resolved.onContended === 'skip' || resolved.minHold > 0 || resolved.mode !== EXCLUSIVE;
}

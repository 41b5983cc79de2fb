import type { LockControls, LockRuntime } from '../core/runtime/lock-runtime.js';
import { afterSenders, hasSender } from './events/current-event.js';
import { eventWaitOf } from './events/event-wait.js';
import { checkLock, type LockUse } from './transactions/unsafe-calls.js';

/** Applies the rules for events and transactions to a call of `LockService` or of a locked method. */
export function admitLock<T>(
  runtime: LockRuntime,
  use: LockUse,
  lock: (controls: LockControls) => Promise<T>,
): Promise<T> {
  const { keys, options, callSite } = use;
  const start = (): Promise<T> => {
    const controls = { currentWait: eventWaitOf(runtime, keys, options, callSite) };
    return checkLock(runtime, use)?.then(() => lock(controls)) ?? lock(controls);
  };
  if (!hasSender()) return start();
  const { enabled, ignoreTransaction, signal = use.signal } = runtime.resolve(options, callSite);
  if (!enabled || ignoreTransaction) return start();
  const { clock, tasks } = runtime.engine;
  return afterSenders({ callSite, signal, clock, activities: tasks.running }, start);
}

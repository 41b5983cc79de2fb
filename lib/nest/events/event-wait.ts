// Nobody sends an event again, so its calls wait longer by default.
import { AsyncResource } from 'node:async_hooks';
import { isUnderAnyLock } from '../../core/engine/holding/call-chain.js';
import { TransactionScope } from '../../core/engine/transactions/transaction.js';
import { canonicalKey } from '../../core/keys/index.js';
import type { LockOptions } from '../../core/options/index.js';
import { EVENT_WAIT_MS, type LockRuntime } from '../../core/runtime/lock-runtime.js';
import { currentEvent } from '../../instrumentation/events/current-event.js';

/** The limit while a sender that may await the event holds a lock or a transaction, which can deadlock. */
const NESTED_EVENT_WAIT_MS = 30_000;

/** Whether the running code handles an event, and a long wait would block no sender's lock or transaction. */
export function mayWaitLong(): boolean {
  const event = currentEvent();
  return event !== undefined && !(event.isAwaitable && (isUnderAnyLock() || TransactionScope.current()));
}

/**
 * Returns the `currentWait` of an event's call, unless the application has set a wait or a fallback. The wait grows
 * when the locks of the call chain have ended.
 */
export function eventWaitOf(
  runtime: LockRuntime,
  keys: readonly string[],
  options: LockOptions | undefined,
  callSite: string,
): (() => number) | undefined {
  if (currentEvent() === undefined || options?.wait !== undefined || runtime.defaults.isWaitSet) return undefined;
  const resolved = runtime.resolve(options, callSite);
  // The module's fallback does not count: it is usually written for requests, and would lose the event.
  if (resolved.onContended === 'skip' || typeof options?.onContended === 'function') return undefined;
  const backend = runtime.backendFor(resolved, callSite);
  const ancestors = resolved.reentrant
    ? []
    : keys.flatMap((key) => runtime.engine.chain.holdsOf(backend, canonicalKey(key)));
  return AsyncResource.bind(() => {
    if (ancestors.some((hold) => hold.checkHeld())) return resolved.wait;
    return mayWaitLong() ? EVENT_WAIT_MS : NESTED_EVENT_WAIT_MS;
  });
}

// Nobody sends an event again, so its handler waits longer by default than a call whose caller receives the error.
import { AsyncResource } from 'node:async_hooks';
import { TransactionScope } from '../../core/engine/transactions/transaction.js';
import { canonicalKey } from '../../core/keys/index.js';
import type { LockRuntime } from '../../core/runtime/lock-runtime.js';
import { CurrentRequest } from '../interceptors/current-request.js';
import { LockScope } from '../interceptors/lock-scope.js';
import { isCqrsEventHandler, isEventHandler, isEventListener } from '../nest-internals.js';
import type { LockedMethod } from './locked-method.js';

/** Finite, so that a key that is always overloaded fails visibly, instead of filling the memory. */
export const EVENT_WAIT_MS = 5 * 60_000;
/** The limit while the sender holds another lock or a transaction, which may be a part of a deadlock. */
const NESTED_EVENT_WAIT_MS = 30_000;

/** Whether the sender of an event can await its handler, as with `emitAsync()`. */
type EventKind = 'awaitable' | 'detached';

/**
 * Returns the kind of event that a call of a decorated method handles, if any.
 *
 * @param id identifies the use of the decorator
 */
export function eventKindOf(self: object, name: string | symbol, id: symbol): EventKind | undefined {
  const method: unknown = Reflect.get(self, name);
  if (typeof method !== 'function') return undefined;
  // The same method can also serve requests.
  const transport = LockScope.of(id) && CurrentRequest.get()?.context.getType();
  if (transport !== undefined) return transport === 'rpc' && isEventHandler(method) ? 'detached' : undefined;
  if (isEventListener(method)) return 'awaitable';
  return isEventHandler(method) || isCqrsEventHandler(self.constructor, name) ? 'detached' : undefined;
}

/** Whether the running code has a lock or a transaction, which a long wait would block. */
export function isHolding(runtime: LockRuntime | undefined): boolean {
  return runtime?.engine.chain.isLocked === true || TransactionScope.current() !== undefined;
}

/**
 * Returns the `currentWait` of a call that handles an event, unless the application has said how long that waits, or
 * what replaces it.
 *
 * A listener cannot tell whether its sender awaits it. Its wait is therefore short only for as long as the sender's
 * locks last.
 */
export function eventWaitOf(
  { options, onContended, callSite }: LockedMethod,
  runtime: LockRuntime,
  kind: EventKind | undefined,
  keys: readonly string[],
): (() => number) | undefined {
  if (kind === undefined || options.wait !== undefined || runtime.defaults.isWaitSet) return undefined;
  const resolved = runtime.resolve(options, callSite);
  // A function of the module does not count: it is usually written for requests, and would lose the event.
  if (resolved.onContended === 'skip' || onContended !== undefined) return undefined;
  if (kind === 'detached' || !isHolding(runtime)) return () => EVENT_WAIT_MS;

  const backend = runtime.backendFor(resolved, callSite);
  const ancestors = resolved.reentrant
    ? []
    : keys.flatMap((key) => runtime.engine.chain.holdsOf(backend, canonicalKey(key)));
  return AsyncResource.bind(() => {
    if (ancestors.some((hold) => hold.checkHeld())) return resolved.wait;
    return isHolding(runtime) ? NESTED_EVENT_WAIT_MS : EVENT_WAIT_MS;
  });
}

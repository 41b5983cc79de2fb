import type { LockBody } from '../core/engine/holding/lock.js';
import type { LockControls, LockRuntime } from '../core/runtime/lock-runtime.js';
import { afterSenders, hasSender } from '../instrumentation/events/current-event.js';
import { watchedDrivers } from '../instrumentation/index.js';
import { eventWaitOf } from './events/event-wait.js';
import { LockWatch } from './transactions/lock-watch.js';
import { checkLock, type LockUse } from './transactions/unsafe-calls.js';

type Watched = <R>(body: LockBody<R>) => LockBody<R>;

/** Applies the rules for events and transactions to a call. `lock` makes that call, with its body in `watched`. */
export function admitLock<T>(
  runtime: LockRuntime,
  use: LockUse,
  lock: (controls: LockControls, watched: Watched) => Promise<T>,
): Promise<T> {
  const { keys, options, callSite } = use;
  const start = (): Promise<T> => {
    const watch = watchedDrivers().size > 0 ? new LockWatch(runtime, use) : undefined;
    const controls = { currentWait: eventWaitOf(runtime, keys, options, callSite), onGranted: watch?.onGranted };
    const call = () => lock(controls, (body) => (watch ? (held) => watch.run(body, held) : body));
    return checkLock(runtime, use)?.then(call) ?? call();
  };
  if (!hasSender()) return start();
  const { enabled, ignoreTransaction, signal = use.signal } = runtime.resolve(options, callSite);
  if (!enabled || ignoreTransaction) return start();
  const { clock, tasks } = runtime.engine;
  return afterSenders({ callSite, signal, clock, activities: tasks.running }, start);
}

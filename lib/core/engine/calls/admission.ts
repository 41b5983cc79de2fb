// Which calls still start after SIGTERM, while the process only finishes its work.
import { AsyncContext } from '../../../utils/async-context.js';

/** Set at the signal. Returns whether the running code is part of a call that has started. */
let isNested: (() => boolean) | undefined;

/** The number of keys that the running code holds from `acquire()`. */
export interface ManualKeys {
  count: number;
}

/** Shared, so that it keeps its callers in memory. Their manual locks would otherwise be reported as leaked. */
const NEVER = new Promise<never>(() => undefined);
const manualKeys = new AsyncContext<ManualKeys>();
const admitted = new AsyncContext<{ hasEnded: boolean }>();

export function closeAdmission(includesCaller: () => boolean): void {
  isNested = () => includesCaller() || admitted.get()?.hasEnded === false;
}

/**
 * Returns a promise that never settles, if a call must not start. An error would use up an attempt of a queue's
 * message, whereas the end of the process has it redelivered.
 *
 * A manual lock admits no further one. Its mark also reaches the loop of a consumer that calls synchronously, as BullMQ
 * does, so each message would admit the next.
 */
export function heldBack(release: 'automatic' | 'manual' = 'automatic'): Promise<never> | undefined {
  return isNested === undefined || isNested() || (release === 'automatic' && manualKeys.get()?.count)
    ? undefined
    : NEVER;
}

/** Runs work whose calls must start, because the shutdown waits for it. */
export function runAdmitted<T>(work: () => Promise<T>): Promise<T> {
  const state = { hasEnded: false };
  return admitted.run(state, work).finally(() => (state.hasEnded = true));
}

/** Runs work that can outlast its caller. After the signal, its calls start if those of the caller do. */
export function runAdmittedLikeCaller<T>(work: () => T): T {
  return isNested === undefined || heldBack() ? work() : admitted.run({ hasEnded: false }, work);
}

/** Marks the code after `acquire()`, which has no callback. The lock counts itself in the result. */
export function markManualLock(): ManualKeys {
  const outer = manualKeys.get();
  return outer?.count ? outer : manualKeys.enter({ count: 0 });
}

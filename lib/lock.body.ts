import type { Lock } from './engine/lock.js';
import type { CheckResult, RunPlan } from './engine/lock.runner.js';
import type { OnContended } from './options/index.js';

/** What runs under a lock. */
export type LockBody<T> = (lock: Lock) => T | Promise<T>;

/** For a body that the engine does not run. */
export function withCheck<T>(body: LockBody<T>, checkResult: CheckResult | undefined): LockBody<T> {
  if (checkResult === undefined) return body;
  return async (lock) => {
    const result = await body(lock);
    checkResult(result);
    return result;
  };
}

/** What a call answers whose keys somebody else has kept. */
export function contendedAnswer<T>(
  answer: Exclude<OnContended, 'throw'>,
  keys: readonly string[],
): RunPlan<T>['onContended'] {
  return (error) => {
    const { holder, waited } = error;
    return (answer === 'skip' ? undefined : answer({ keys, holder, waited, error })) as T;
  };
}

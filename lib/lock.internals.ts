import type { Lock } from './engine/lock.js';
import type { LockRequest } from './engine/lock.request.js';
import type { CheckResult, DeferRelease } from './engine/lock.runner.js';
import { withCheck, type LockBody } from './lock.body.js';
import { callsOf, type LockService } from './lock.service.js';
import type { LockOptions } from './options/index.js';

/** Runs a body under another handle of a lock that is held already. */
export function runUnder<T>(service: LockService, lock: Lock, body: () => T): T | Promise<T> {
  const calls = callsOf(service);
  return calls === undefined ? body() : calls.engine.chain.run(lock, [], body);
}

/**
 * Like `withLock()`, with what ends the wait beside the options: they stay the same object, which is looked at only once.
 *
 * @param deferRelease receives the release, instead of the body's end
 */
export function lockUntil<T>(
  service: LockService,
  keys: string | readonly string[],
  options: LockOptions,
  cancellation: LockRequest['signal'],
  body: LockBody<T>,
  deferRelease?: DeferRelease,
  checkResult?: CheckResult,
): Promise<T> {
  const calls = callsOf(service);
  if (calls === undefined)
    return lockInFake(service, keys, options, cancellation, withCheck(body, checkResult), deferRelease);
  // Not by attempt(), which needs a new function for each lock.
  try {
    return calls.run(keys, options, body, cancellation, deferRelease, checkResult);
  } catch (error) {
    return Promise.reject(error);
  }
}

/** The same with a test's replacement for the service, which may have `withLock()` alone. */
function lockInFake<T>(
  service: LockService,
  keys: string | readonly string[],
  options: LockOptions,
  cancellation: LockRequest['signal'],
  body: LockBody<T>,
  deferRelease: DeferRelease | undefined,
): Promise<T> {
  const given = cancellation instanceof AbortSignal ? { ...options, signal: cancellation } : options;
  if (deferRelease === undefined) return service.withLock(keys, given, body);
  // It releases when its body ends.
  return new Promise((resolve, reject) => {
    const released = service.withLock(keys, given, async (lock) => {
      const result = await body(lock);
      await new Promise<void>((release) => {
        deferRelease(() => {
          release();
          return released;
        });
        resolve(result);
      });
      return result;
    });
    released.then(resolve, reject);
  });
}

import { AsyncResource } from 'node:async_hooks';
import { lockedCall, type LockedMethod, type Method } from './locked-method.js';

/**
 * Wraps a method so that it acquires the lock when the first value is requested, and holds it until the iteration ends.
 */
export function lockedAsyncIterable(locked: LockedMethod): Method {
  return async function* (this: unknown, ...args: never[]): AsyncGenerator {
    const call = lockedCall(locked, this, args);
    const run = () => locked.method.apply(this, args) as AsyncIterable<unknown>;
    if (call === undefined) {
      yield* run();
      return;
    }
    let finish!: () => void;
    const finished = new Promise<void>((resolve) => (finish = resolve));
    // The async context of the lock. The iterator runs in it, so that nested calls see the lock in their call chain.
    let inside: AsyncResource | undefined;
    let held!: Promise<unknown>;
    const fallback = await new Promise((resolve, reject) => {
      held = call.withLock(async () => {
        inside = new AsyncResource('LockedIteration');
        resolve(undefined);
        await finished;
      });
      held.then(resolve, reject);
    });
    if (inside === undefined) {
      if (fallback !== undefined) yield fallback;
      return;
    }
    const resource = inside;
    try {
      const iterator = resource.runInAsyncScope(() => run()[Symbol.asyncIterator]());
      yield* {
        [Symbol.asyncIterator]: () => ({
          next: (value: unknown) => resource.runInAsyncScope(() => iterator.next(value)),
          return: (value?: unknown) =>
            resource.runInAsyncScope(async () => (await iterator.return?.(value)) ?? { done: true, value }),
          throw: (error: unknown) =>
            resource.runInAsyncScope(async () => {
              if (iterator.throw) return iterator.throw(error);
              await iterator.return?.();
              throw error;
            }),
        }),
      };
    } finally {
      finish();
      await held;
    }
  };
}

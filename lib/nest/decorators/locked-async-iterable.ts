import { AsyncResource } from 'node:async_hooks';
import { lockedCall, type LockedMethod, type Method } from './locked-method.js';

/** Takes the lock when the first value is asked for and holds it until the iteration ends, however it does. */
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
    // Inside the lock, so that what the method calls knows that its chain holds it.
    let inside: AsyncResource | undefined;
    let held!: Promise<unknown>;
    const answer = await new Promise((resolve, reject) => {
      held = call.withLock(async () => {
        inside = new AsyncResource('LockedIteration');
        resolve(undefined);
        await finished;
      });
      held.then(resolve, reject);
    });
    if (inside === undefined) {
      if (answer !== undefined) yield answer;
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

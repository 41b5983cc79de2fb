import { AsyncResource } from 'node:async_hooks';
import { types } from 'node:util';
import { isObservable, Observable, takeWhile } from 'rxjs';
import { optionError } from '../../core/options/index.js';
import type { ReturnShape } from '../metadata/lock-metadata.js';
import { lockedCall, type LockedMethod, type Method } from './locked-method.js';

/** Holds the lock until the method's promise has settled or, for a handler, until its scope has ended. */
export function lockedPromise(locked: LockedMethod): Method {
  return async function (this: unknown, ...args: never[]): Promise<unknown> {
    const call = lockedCall(locked, this, args);
    const run = () => locked.method.apply(this, args);
    if (call === undefined) return await run();
    if (call.scope !== undefined) return await call.withLock(async () => bindStream(await run()));
    return await call.withLock(locked.isShapeDeclared ? run : async () => refuseStream(await run(), locked.place));
  };
}

/** Makes a handler's stream run in the async context of its lock, and its subscribers in their own. */
function bindStream(result: unknown): unknown {
  if (!isObservable(result)) return result;
  const inside = new AsyncResource('LockedStream');
  return new Observable((subscriber) => {
    const outside = new AsyncResource('LockSubscriber');
    return inside.runInAsyncScope(() =>
      // A synchronous source emits before there is a subscription to cancel.
      result.pipe(takeWhile(() => !subscriber.closed)).subscribe({
        next: (value) => outside.runInAsyncScope(() => subscriber.next(value)),
        error: (error: unknown) => outside.runInAsyncScope(() => subscriber.error(error)),
        complete: () => outside.runInAsyncScope(() => subscriber.complete()),
      }),
    );
  });
}

/**
 * Returns the kind of stream that a result is, if its code runs only when the caller consumes it. Any other object is a value, even if it
 * has a `subscribe()` method or can be iterated, like a `Readable`.
 */
export function streamShapeOf(result: unknown): Exclude<ReturnShape, 'promise'> | undefined {
  if (isObservable(result)) return 'observable';
  return types.isGeneratorObject(result) && Symbol.asyncIterator in result ? 'asyncIterable' : undefined;
}

/** Returns the result, or throws if it is a stream, which would run after the lock has been released. */
function refuseStream(result: unknown, place: string): unknown {
  const shape = streamShapeOf(result);
  if (shape === undefined) return result;
  throw optionError(
    place,
    'the method returned a stream that its declaration does not show, so the lock would end before it. ' +
      `Declare the return type (without Promise<…> around it, and imported without \`type\`), or set returns: '${shape}'. If the stream needs no lock, set returns: 'promise'`,
  );
}

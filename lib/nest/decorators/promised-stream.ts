// A method that is locked as a promise, or the callback of a manual call, can still resolve to a stream.
import { AsyncResource } from 'node:async_hooks';
import { Observable, takeWhile } from 'rxjs';
import { optionError } from '../../core/options/index.js';
import { isObservableInstance, streamShapeOf } from '../method-decorator.js';
import { isConnectable, keepEmitted } from './emit-result.js';
import { originOf } from './rxjs-internals.js';

/** Makes a handler's stream run in the async context of its lock, and its subscribers in their own. */
export function bindStream(result: unknown): unknown {
  if (!isObservableInstance(result)) return result;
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

/** The compiler records no return type for an async iterable, so declaring one does not help. */
const DECLARATIONS = {
  observable:
    "Remove async, and declare the return type Observable<…> (imported without `type`) or set returns: 'observable'",
  asyncIterable:
    "Make the method an async generator that uses yield*, or remove async and set returns: 'asyncIterable'",
};

/** Refuses a stream that would run after the release. */
export function refuseStream(result: unknown, callSite: string): unknown {
  const shape = streamShapeOf(result);
  if (shape === undefined || isConnectable(result as object)) return result;
  throw optionError(
    callSite,
    'the method returned a stream that its declaration does not show, so the lock would end before it. ' +
      `${DECLARATIONS[shape]}. If the stream needs no lock, set returns: 'promise'`,
  );
}

/** Without `defaultValue`, a handler that emits nothing fails after its work. */
const HOW_TO_CONSUME = {
  observable:
    'await lastValueFrom(…, { defaultValue: undefined }). In an interceptor, also wrap the whole call in from()',
  asyncIterable: 'for await',
};

/**
 * Whether an Observable is a Subject or connectable. Its work needs no subscriber, so a refusal would come too late,
 * and a retry would repeat it. `subject.pipe()` has `next()` too, but its operators run for each subscriber.
 */
const isHot = (observable: Observable<unknown>): boolean =>
  isConnectable(observable) || ('next' in observable && originOf(observable) === observable);

/** Refuses a stream that can outlast a manual call. */
export function refuseManualStream<T>(result: T, callSite: string): T {
  const shape = streamShapeOf(result);
  if (shape === undefined || (isObservableInstance(result) && isHot(result))) return result;
  throw optionError(
    callSite,
    'the callback returned a stream, which can run after the call has ended. ' +
      `Consume it in the callback, with ${HOW_TO_CONSUME[shape]}. ` +
      'If it only reports events, as for @Sse(), create it outside the callback',
  );
}

export function refusingStreams<A extends unknown[], T>(
  callback: (...args: A) => T | Promise<T>,
  callSite: string,
): (...args: A) => Promise<T> {
  return async (...args) => refuseManualStream(keepEmitted(await callback(...args)), callSite);
}

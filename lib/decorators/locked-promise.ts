import { AsyncResource } from 'node:async_hooks';
import { Observable } from 'rxjs';
import { optionError } from '../options/index.js';
import { lockedCall, type LockedMethod, type Method } from './locked-method.js';

/** Holds the lock until the method's promise has settled or, for a handler, until its scope has ended. */
export function lockedPromise(locked: LockedMethod): Method {
  const checkResult = (result: unknown): void => refuseStream(result, locked.place);
  const start = (self: unknown, args: never[]): unknown => {
    const call = lockedCall(locked, self, args);
    const run = () => locked.method.apply(self, args);
    if (call === undefined) return run();
    const { scope } = call;
    if (scope === undefined) return call.withLock(run, undefined, undefined, checkResult);
    return call.withLock(
      () => Promise.resolve(run()).then(inThisContext),
      undefined,
      (release) => scope.deferRelease(release),
    );
  };
  // Not `async`, which makes three promises more at every call.
  return function (this: unknown, ...args: never[]): Promise<unknown> {
    try {
      return Promise.resolve(start(this, args));
    } catch (error) {
      return Promise.reject(error);
    }
  };
}

/** Makes a stream run where the lock is known: nested calls see that their chain holds it. */
function inThisContext(result: unknown): unknown {
  if (!(result instanceof Observable)) return result;
  const resource = new AsyncResource('LockedStream');
  return new Observable((subscriber) => resource.runInAsyncScope(() => result.subscribe(subscriber)));
}

/** A stream that is returned out of a lock would run without it. */
function refuseStream(result: unknown, place: string): void {
  // Not by hasMethod(): V8 reads a fixed name faster, and each call comes here.
  const stream = result as { subscribe?: unknown; [Symbol.asyncIterator]?: unknown } | null | undefined;
  const isObservable = typeof stream?.subscribe === 'function';
  if (!isObservable && typeof stream?.[Symbol.asyncIterator] !== 'function') return;
  const shape = isObservable ? 'observable' : 'asyncIterable';
  throw optionError(
    place,
    'the method returned a stream that its declaration does not show, so the lock would end before it. ' +
      `Declare the return type (without Promise<…> around it), or set returns: '${shape}'`,
  );
}

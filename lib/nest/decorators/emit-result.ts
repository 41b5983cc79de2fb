// `ClientProxy.emit()` sends its event at once, and returns a connectable that does not repeat its only value.
import { defaultIfEmpty, noop, Observable, single } from 'rxjs';
import { isObservableInstance } from '../method-decorator.js';
import { originOf } from './rxjs-internals.js';

/** The same connectable can be the result of any number of calls. */
const watched = new WeakSet<object>();

/** Whether an Observable is connectable, like the result of `ClientProxy.emit()`. Subscribing to it starts no work. */
export const isConnectable = (observable: object): boolean => 'connect' in observable;

/**
 * Returns a result, and if that comes from `ClientProxy.emit()`, makes it repeat its value for late subscribers.
 *
 * On TCP, that value follows within a few microtasks, and a lock delays every subscriber by more. Nest would find an
 * empty stream, and fail the request after its work. The instance itself is changed, because the operators of a
 * `pipe()` already refer to it.
 */
export function keepEmitted<T>(result: T): T {
  const origin = isObservableInstance(result) ? originOf(result) : undefined;
  if (origin === undefined || !isConnectable(origin) || watched.has(origin)) return result;
  watched.add(origin);
  const repeat = (value: unknown): void => {
    const repeating = new Observable(origin.subscribe.bind(origin)).pipe(defaultIfEmpty(value));
    origin.subscribe = repeating.subscribe.bind(repeating);
  };
  // A late subscriber receives an error anyway.
  origin.pipe(single()).subscribe({ next: repeat, error: noop });
  return result;
}

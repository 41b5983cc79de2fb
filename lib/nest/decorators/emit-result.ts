// `ClientProxy.emit()` sends its event at once, and returns a connectable that does not repeat its only value.
import { defaultIfEmpty, noop, Observable, single } from 'rxjs';
import { isObservableInstance } from '../method-decorator.js';
import { originOf } from './rxjs-internals.js';

const watched = new WeakSet<object>();

/** Whether an Observable is connectable, so that subscribing to it starts no work. */
export const isConnectable = (observable: object): boolean => 'connect' in observable;

/**
 * Makes the result of `ClientProxy.emit()` repeat its value for late subscribers. On TCP, that value arrives before a
 * lock lets Nest subscribe, and Nest would fail the request on an empty stream. The instance itself is changed, because
 * the operators of a `pipe()` already refer to it.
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

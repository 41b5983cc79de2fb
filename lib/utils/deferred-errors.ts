// A caller handles the errors of a result, such as a stream, once it receives it. While we keep the result back, as
// during a release, such an error would find no listener, and end the process.
import { EventEmitter } from 'node:events';
import { setImmediate } from 'node:timers';
import { types } from 'node:util';

/** Reaches the stream in `{ files: [{ stream }] }`. */
const MAX_DEPTH = 3;
/** Limits the cost for a large result, such as the rows of a query. */
const MAX_PROPERTIES = 1_000;

const ignore = (): void => undefined;

/**
 * Keeps the errors of `result` and its properties from ending the process, until the code that awaits `wait` has
 * resumed. A listener that is added until then receives the earlier `'error'` events. A promise is only marked as
 * handled.
 */
export function deferErrors<Wait extends Promise<unknown> | undefined>(result: unknown, wait: Wait): Wait {
  if (wait === undefined) return wait;
  for (const object of objectsIn(result)) {
    if (object instanceof EventEmitter && !Object.isFrozen(object)) DeferredErrors.of(object).deferUntil(wait);
    // A subclass of Promise can be a lazy query, which catch() would start.
    else if (types.isPromise(object) && object.constructor.name === 'Promise') object.catch(ignore);
  }
  return wait;
}

/** Walks breadth first, and calls no getter and no trap of a Proxy. */
function objectsIn(root: unknown): object[] {
  if (!isInspectable(root)) return [];
  const depths = new Map([[root, 0]]);
  let remaining = MAX_PROPERTIES;
  for (const [object, depth] of depths) {
    if (depth === MAX_DEPTH || remaining <= 0) break;
    if (object instanceof EventEmitter) continue;
    for (const key of Array.isArray(object) ? Array.prototype.keys.call(object) : Object.keys(object)) {
      if ((remaining -= 1) < 0) break;
      const value: unknown = Object.getOwnPropertyDescriptor(object, key)?.value;
      if (isInspectable(value) && !depths.has(value)) depths.set(value, depth + 1);
    }
  }
  return [...depths.keys()];
}

function isInspectable(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !ArrayBuffer.isView(value) && !types.isProxy(value);
}

const deferred = new WeakMap<EventEmitter, DeferredErrors>();
/** An emitter's own methods can have side effects: `on()` starts to consume a change stream of Mongoose. */
const base = EventEmitter.prototype;

interface ErrorEvent {
  readonly args: unknown[];
  readonly notified: Set<unknown>;
}

/** The `'error'` events of one emitter. Nested locks share it, so that no listener receives an event twice. */
class DeferredErrors {
  readonly #events: ErrorEvent[] = [];
  #waits = 0;

  private constructor(private readonly emitter: EventEmitter) {
    // First, so that it still sees the listeners that were added with once().
    base.prependListener.call(emitter, 'error', this.#onError);
  }

  static of(emitter: EventEmitter): DeferredErrors {
    return deferred.getOrInsertComputed(emitter, () => new DeferredErrors(emitter));
  }

  deferUntil(wait: Promise<unknown>): void {
    this.#waits += 1;
    // The caller resumes in a promise callback or in process.nextTick(), and both run before setImmediate().
    const afterCaller = (): void => void setImmediate(() => this.#endWait());
    wait.then(afterCaller, afterCaller);
  }

  get #listeners() {
    return base.rawListeners.call(this.emitter, 'error').filter((listener) => listener !== this.#onError);
  }

  readonly #onError = (...args: unknown[]): void => {
    // Only after an error: Node emits 'newListener' through the emitter's own emit(), which throws on Socket.IO.
    if (this.#events.length === 0) base.on.call(this.emitter, 'newListener', this.#onNewListener);
    this.#events.push({ args, notified: new Set(this.#listeners) });
  };

  /** Notifies a new listener in the next tick, before `pipeline()` sees the failure and destroys the response. */
  readonly #onNewListener = (event: unknown): void => {
    if (event === 'error') process.nextTick(() => this.#emitAgain());
  };

  #emitAgain(): void {
    for (const { args, notified } of this.#events) {
      for (const listener of this.#listeners.filter((each) => !notified.has(each))) {
        notified.add(listener);
        listener.apply(this.emitter, args);
      }
    }
  }

  #endWait(): void {
    // If the caller has frozen the emitter, removeListener() would throw.
    if ((this.#waits -= 1) > 0 || Object.isFrozen(this.emitter)) return;
    deferred.delete(this.emitter);
    base.removeListener.call(this.emitter, 'error', this.#onError);
    base.removeListener.call(this.emitter, 'newListener', this.#onNewListener);
    // Not thrown: some emitters, such as an HTTP response body, emit an error only because of our listener.
    for (const { args } of this.#events.filter(({ notified }) => notified.size === 0)) {
      process.emitWarning("The result of a locked or idempotent call emitted an 'error' event that had no listener", {
        detail: String(args[0]),
      });
    }
  }
}

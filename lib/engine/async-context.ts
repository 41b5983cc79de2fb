import { AsyncLocalStorage } from 'node:async_hooks';
import { systemClock } from '../contract/index.js';

/**
 * A class, as is each short-lived object that refers to a request. V8 sometimes creates the objects of a literal in the old generation from the
 * start. There each of them would keep its request in memory until the next major collection, and make every minor one slower.
 */
class Frame {
  constructor(
    readonly context: AsyncContext<unknown>,
    readonly value: unknown,
    readonly outer: Frame | undefined,
  ) {}
}

/** One for the whole library: before Node 24, each storage that is in use makes every promise of the process slower. */
const storage = new AsyncLocalStorage<Frame>();

/** ms. To switch it on again costs about as much as a lock. */
const SWITCHED_OFF_AFTER = 100;

/** How many values may still be asked for. */
let used = 0;
let isEnding = false;

/** Says that nobody asks any more for the value of one {@link AsyncContext.run}. Soon after the last one the storage is switched off. */
export function endContext(): void {
  used -= 1;
  if (used > 0 || isEnding) return;
  isEnding = true;
  systemClock.after(SWITCHED_OFF_AFTER, () => {
    isEnding = false;
    if (used === 0) storage.disable();
  });
}

/** A value for the current async call chain, like an `AsyncLocalStorage`; there may be any number of these. */
export class AsyncContext<T> {
  /** A caller that knows when the value is of no more use calls {@link endContext} then, once. */
  run<R>(value: T, body: () => R): R {
    return storage.run(this.#frameOf(value), body);
  }

  /** The same for a body whose result is awaited. */
  runAsync<R, A>(value: T, body: (argument: A) => R, argument: A): Promise<Awaited<R>> {
    return storage.run(this.#frameOf(value), started<R, A>, body, argument);
  }

  #frameOf(value: T): Frame {
    used += 1;
    return new Frame(this, value, without(this, storage.getStore()));
  }

  get(): T | undefined {
    let frame = storage.getStore();
    while (frame !== undefined && frame.context !== this) frame = frame.outer;
    return frame?.value as T | undefined;
  }
}

/** A query of Prisma or Knex begins only when its `then()` is called. This starts it in the current async context. */
export function started<R, A>(body: (argument: A) => R, argument: A): Promise<Awaited<R>> {
  return Promise.resolve(body(argument));
}

// Each context has one frame at most: a chain that never ends must not grow.
function without(context: AsyncContext<unknown>, frame: Frame | undefined): Frame | undefined {
  if (frame === undefined || frame.context === context) return frame?.outer;
  const outer = without(context, frame.outer);
  return outer === frame.outer ? frame : new Frame(frame.context, frame.value, outer);
}

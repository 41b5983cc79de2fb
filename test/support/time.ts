/** Resolves with `value` after `ms` of virtual time. Jest does not fake `node:timers/promises`. */
export function elapse<T = void>(ms: number, value?: T): Promise<T> {
  return new Promise((resolve) => setTimeout(() => resolve(value as T), ms));
}

/** Resolves after all pending promise callbacks have run. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Blocks the event loop for `ms` of real time. */
export function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** Polls until `condition` is true, in real or virtual time. The timeout only gives a failure a useful message. */
export async function until(condition: () => boolean | Promise<boolean>, timeout = 20_000): Promise<void> {
  const deadline = performance.now() + timeout;
  while (!(await condition())) {
    if (performance.now() > deadline) throw new Error(`Still false after ${timeout} ms: ${String(condition)}`);
    await elapse(5);
  }
}

/** Suspends the code under test at a chosen point until the test lets it continue. */
export class Gate {
  #arrive!: () => void;
  #open!: () => void;
  readonly #opened = new Promise<void>((resolve) => (this.#open = resolve));
  /** Resolves when the first caller has arrived at {@link pass}. */
  readonly reached = new Promise<void>((resolve) => (this.#arrive = resolve));

  /** Resolves once the gate is open. */
  pass(): Promise<void> {
    this.#arrive();
    return this.#opened;
  }

  open(): void {
    this.#open();
  }
}

/** Gives milliseconds their unit, which a lifetime needs unless it is whole seconds. */
export const inMs = (ms: number): string | number => (ms === Infinity ? ms : `${ms}ms`);

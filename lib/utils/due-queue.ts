import type { Clock, Timer } from './clock.js';

/** An item of at most one {@link DueQueue}. */
export interface Due {
  dueAt: number;
  /** The item's index in the heap; 0 if it is not queued. */
  slot: number;
}

const MIN_DELAY_MS = 1;

/** A binary heap ordered by due time, with one timer. Items know their index, so removal needs no search. */
export class DueQueue<T extends Due> {
  /** The root is at index 1. */
  readonly #items: (T | undefined)[] = [undefined];
  #timer: Timer | undefined;
  #timerDueAt = Infinity;

  /** `onDue` removes the items that are due, with {@link takeDue}. */
  constructor(
    private readonly clock: Clock,
    private readonly onDue: (now: number) => void,
  ) {}

  *takeDue(now: number, limit: number): Generator<T> {
    for (let taken = 0; taken < limit; taken += 1) {
      const first = this.#items[1];
      if (first === undefined || first.dueAt > now) return;
      this.remove(first);
      yield first;
    }
  }

  /** Adds or reschedules an item. `Infinity` removes it. */
  set(item: T, dueAt: number): void {
    item.dueAt = dueAt;
    if (dueAt === Infinity) {
      this.remove(item);
      return;
    }
    if (item.slot === 0) item.slot = this.#items.push(item) - 1;
    this.#up(item);
    this.#down(item);
    this.#setTimer();
  }

  remove(item: T): void {
    const { slot } = item;
    if (slot === 0) return;
    item.slot = 0;
    const last = this.#items.pop() as T;
    if (this.#items.length === 1) this.#cancelTimer();
    if (last === item) return;
    this.#put(last, slot);
    this.#up(last);
    this.#down(last);
  }

  /** Never moves the timer to a later time, so that new items cannot postpone it. */
  #setTimer(): void {
    const first = this.#items[1];
    if (first === undefined || first.dueAt >= this.#timerDueAt) return;
    this.#cancelTimer();
    this.#timerDueAt = first.dueAt;
    const delay = Math.max(MIN_DELAY_MS, first.dueAt - this.clock.now());
    this.#timer = this.clock.after(delay, () => this.#onTimer());
  }

  #cancelTimer(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#timerDueAt = Infinity;
  }

  #onTimer(): void {
    try {
      this.onDue(this.clock.now());
    } finally {
      this.#cancelTimer();
      this.#setTimer();
    }
  }

  #put(item: T, slot: number): void {
    this.#items[slot] = item;
    item.slot = slot;
  }

  #up(item: T): void {
    while (item.slot > 1) {
      const parent = this.#items[item.slot >> 1] as T;
      if (parent.dueAt <= item.dueAt) return;
      this.#swap(item, parent);
    }
  }

  #down(item: T): void {
    for (;;) {
      const left = this.#items[2 * item.slot];
      const right = this.#items[2 * item.slot + 1];
      const child = right !== undefined && left !== undefined && right.dueAt < left.dueAt ? right : left;
      if (child === undefined || item.dueAt <= child.dueAt) return;
      this.#swap(item, child);
    }
  }

  #swap(a: T, b: T): void {
    const slot = a.slot;
    this.#put(a, b.slot);
    this.#put(b, slot);
  }
}

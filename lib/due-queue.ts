import type { Clock, Timer } from './contract/index.js';

/** Something that is due at a time, in one {@link DueQueue} at the most. */
export interface Due {
  dueAt: number;
  /** Its index in the queue; 0 when it is in none. */
  slot: number;
}

// Timers fire up to 1 ms early; without this the queue would be checked twice.
const TIMER_GRAIN = 1;
/** ms. A timer that is so late will not fire any more, as when a test has cleared all timers. */
const LOST_AFTER = 1_000;

/**
 * A binary heap by due time, and one timer for all that is in it. Items know their slot, so that removing one needs no search.
 *
 * The first item is at 1: an array that never becomes empty keeps its memory, and a single lock comes and goes without an allocation.
 */
export class DueQueue<T extends Due> {
  readonly #items: (T | undefined)[] = [undefined];
  #timer: Timer | undefined;
  #wakeAt = Infinity;
  #lostAt = Infinity;
  /** What made the timer: those of a test's fake timers never fire once these have been removed. */
  #madeBy: unknown;
  /** While items are dealt with, none of those that are put back needs a timer of its own. */
  #dealing = false;

  /** @param onDue called when the first item is due. It takes those that it deals with. */
  constructor(
    private readonly clock: Clock,
    private readonly onDue: (now: number) => void,
    /** ms that the timer lasts at most. It may outlast all that was in the queue. */
    private readonly longest = Infinity,
  ) {}

  private get first(): T | undefined {
    return this.#items[1];
  }

  /** What is due, one after the other, and at most so much. Each is removed before it is given. */
  *takeDue(now: number, most = Infinity): Generator<T> {
    for (let taken = 0; taken < most; taken += 1) {
      const { first } = this;
      if (first === undefined || first.dueAt > now) return;
      this.remove(first);
      yield first;
    }
  }

  /** Puts an item where it belongs, from wherever it was. One that is never due is in no queue. @param now if the caller has just read the clock */
  set(item: T, dueAt: number, now?: number): void {
    this.remove(item);
    item.dueAt = dueAt;
    if (dueAt === Infinity) return;
    item.slot = this.#items.push(item) - 1;
    this.#up(item);
    this.#arm(now);
  }

  // The timer stays as it is: one that finds nothing due costs less than a new one at every call.
  remove(item: T): void {
    const { slot } = item;
    if (slot === 0) return;
    item.slot = 0;
    const last = this.#items.pop() as T;
    if (last === item) return;
    this.#put(last, slot);
    this.#up(last);
    this.#down(last);
  }

  close(): void {
    this.#timer?.cancel();
    this.#wakeAt = Infinity;
  }

  #arm(now?: number): void {
    const { first } = this;
    if (first === undefined || this.#dealing) return;
    now ??= this.clock.now();
    if (first.dueAt >= this.#wakeAt && now < this.#lostAt && this.#madeBy === setTimeout) return;
    this.#setTimer(first.dueAt);
  }

  #setTimer(dueAt: number): void {
    const now = this.clock.now();
    this.#timer?.cancel();
    const delay = Math.min(Math.max(TIMER_GRAIN, dueAt - now), this.longest);
    this.#wakeAt = now + delay;
    this.#lostAt = this.#wakeAt + LOST_AFTER;
    this.#madeBy = setTimeout;
    this.#timer = this.clock.after(delay, () => this.#wake());
  }

  #wake(): void {
    this.#wakeAt = Infinity;
    this.#dealing = true;
    try {
      this.onDue(this.clock.now());
    } finally {
      this.#dealing = false;
      this.#arm();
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

import type { Clock } from '../contract/index.js';
import { DueQueue } from '../due-queue.js';
import { Cleaner } from './cleaner.js';
import { Fifo } from './fifo.js';
import type { Hold } from './hold.js';
import { LockEventHub } from './lock.events.js';
import type { LockTracer } from './lock.telemetry.js';
import type { Waiter } from './waiter.js';
import { Watchdog } from './watchdog.js';

/** ms. Nearly all waits end long before their time is up. */
const LONGEST_TIMER = 100;

/** How long a hold may be passed on within the process before other processes get their turn. */
export interface HandOffLimits {
  /** How many times in a row; 0 switches hand-off off. */
  readonly max: number;
  /** For how many ms after the store's grant. */
  readonly time: number;
}

export const DEFAULT_HAND_OFF: HandOffLimits = { max: 100, time: 25 };

/** Counts calls of the stores that are under way, since a store is not closed before they have ended. */
export class PendingCalls {
  count = 0;
  #waiting: (() => void)[] = [];

  begin(): void {
    this.count += 1;
  }

  end(): void {
    this.count -= 1;
    if (this.count > 0 || this.#waiting.length === 0) return;
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  /** Resolves when none is under way. */
  async ended(): Promise<void> {
    if (this.count > 0) await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }
}

/** What the parts of one engine share. */
export class EngineContext {
  readonly events = new LockEventHub();
  readonly watchdog: Watchdog;
  /** Callers whose waits have an end. */
  readonly waits: DueQueue<Waiter>;
  readonly cleaner: Cleaner;
  readonly holds = new Fifo<Hold>();
  readonly pending = new PendingCalls();
  tracer: LockTracer | undefined;

  constructor(
    readonly clock: Clock,
    /** What stores show as the holder. */
    readonly label: string,
    readonly handOff: HandOffLimits,
  ) {
    this.watchdog = new Watchdog(clock);
    const onDue = (now: number): void => {
      for (const waiter of this.waits.takeDue(now)) waiter.onDue();
    };
    this.waits = new DueQueue(clock, onDue, LONGEST_TIMER);
    this.cleaner = new Cleaner(clock);
  }

  forget(hold: Hold): void {
    this.holds.remove(hold);
  }
}

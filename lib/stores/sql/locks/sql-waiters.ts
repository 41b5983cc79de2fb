import type { AcquireRequest } from '../../../core/contract/index.js';
import { jitter } from '../../../utils/backoff.js';
import type { WakeSignal } from '../../../utils/wake-signal.js';
import type { Waiters } from '../../common/wait-loop.js';
import type { SqlListener } from '../sql-database.js';
import type { LockTable, Refused } from './lock-table.js';

// Allows for rounding, and for the time that a statement takes to arrive.
const EXPIRY_MARGIN_MS = 1;

export interface ServerPace {
  /** The first waiter's interval while notifications work, in ms. */
  readonly pollInterval: number;
  /** The same without notifications. */
  readonly fastPollInterval: number;
}

export interface PollPace {
  /** The first waiter's interval, in ms. */
  readonly pollInterval: number;
  /** A lower bound, unless the holder's lease expires sooner. */
  readonly minInterval?: number;
  /** The extra delay after a lease expires for later waiters, which poll only in case the first has died. */
  readonly followerDelay?: number;
}

export interface SqlWaiters extends Waiters {
  readonly pace: PollPace;
  readonly listener?: SqlListener | undefined;
  /** Called with an owner that the server has named as next in its queue. */
  onTurn?: ((owner: string) => void) | undefined;
  close(reason: unknown): void;
}

/** The waiters of a PostgreSQL or MySQL table, woken by notifications if available. */
export class ServerWaiters implements SqlWaiters {
  onTurn: ((owner: string) => void) | undefined;
  readonly #wakeSignals = new Map<string, WakeSignal>();

  constructor(
    private readonly table: LockTable,
    private readonly settings: ServerPace,
    readonly listener?: SqlListener,
  ) {
    if (listener === undefined) return;
    listener.onNotification = (owner) => {
      this.onTurn?.(owner);
      this.#wakeSignals.get(owner)?.notify();
    };
  }

  get pace(): PollPace {
    const { pollInterval, fastPollInterval } = this.settings;
    return { pollInterval: this.listener?.live ? pollInterval : fastPollInterval, followerDelay: 100 };
  }

  add({ owner }: AcquireRequest, wakeSignal: WakeSignal): void {
    this.#wakeSignals.set(owner, wakeSignal);
    this.listener?.addWaiter();
  }

  delete({ key, owner, mode, signal }: AcquireRequest, wakeSignal: WakeSignal, failed: boolean): void {
    if (this.#wakeSignals.get(owner) === wakeSignal) this.#wakeSignals.delete(owner);
    this.listener?.removeWaiter();
    // The hand-off of a permit or a shared lock cancels a wait, whose ticket would block other processes. The engine
    // also calls abandon(), but that gets no connection while calls are waiting for one.
    if (failed && signal.aborted && mode.limit > 1) this.table.dequeue(key, [owner], 'release').catch(() => undefined);
  }

  close(reason: unknown): void {
    for (const wakeSignal of this.#wakeSignals.values()) wakeSignal.fail(reason);
  }
}

export function pollDelay(
  { ahead, holder }: Refused,
  { pollInterval, minInterval = 0, followerDelay = 0, ticketLife }: PollPace & { readonly ticketLife: number },
): number {
  const regular = jitter(Math.max(pollInterval * (1 + ahead), minInterval));
  const expiry = (holder?.remaining ?? Infinity) + EXPIRY_MARGIN_MS + (ahead > 0 ? jitter(followerDelay) : 0);
  return Math.max(1, Math.min(regular, expiry, ticketLife / 4));
}

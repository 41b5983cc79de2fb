import type { AcquireRequest } from '../../../core/contract/index.js';
import { jitter } from '../../../utils/jitter.js';
import type { WakeSignal } from '../../../utils/wake-signal.js';
import type { Waiters } from '../../shared/wait-loop.js';
import type { TablePush, SqlPool } from '../sql.connection.js';
import type { Refused } from './lock.table.js';

export interface ServerPace {
  /** ms between two looks of the first in the queue while it is notified of its turn. */
  readonly pollInterval: number;
  /** ms between two looks of the first in the queue where nobody notifies it. */
  readonly fastPollInterval: number;
}

export interface PollPace {
  /** How often the first in the queue looks, in ms. */
  readonly pollInterval: number;
  /** ms between two looks at the least, unless the holder's lease ends. */
  readonly least?: number;
  /** ms by which those further back look later than the end of the lease: they only do in case that the first has died. */
  readonly behind?: number;
}

/** The waits of one process, and how often they look. */
export interface TableWaiters extends Waiters {
  readonly pace: PollPace;
  readonly push?: TablePush | undefined;
  /** Ends every wait with `reason`. */
  close(reason: unknown): Promise<void>;
}

/** Waits at a server, which may push. They end with its pool. */
export class ServerWaiters implements TableWaiters {
  readonly #wakeSignals = new Map<string, WakeSignal>();
  #closing: Promise<void> | undefined;

  constructor(
    private readonly pool: SqlPool,
    private readonly settings: ServerPace,
    readonly push?: TablePush,
  ) {}

  get pace(): PollPace {
    const { pollInterval, fastPollInterval } = this.settings;
    return { pollInterval: this.push?.live ? pollInterval : fastPollInterval, behind: 100 };
  }

  add({ owner }: AcquireRequest, wakeSignal: WakeSignal): void {
    this.#wakeSignals.set(owner, wakeSignal);
    this.push?.start((woken) => this.#wakeSignals.get(woken)?.notify());
  }

  delete({ owner }: AcquireRequest, wakeSignal: WakeSignal): void {
    if (this.#wakeSignals.get(owner) === wakeSignal) this.#wakeSignals.delete(owner);
  }

  close(reason: unknown): Promise<void> {
    for (const wakeSignal of this.#wakeSignals.values()) wakeSignal.fail(reason);
    return (this.#closing ??= Promise.resolve(this.push?.close()).then(() => this.pool.close()));
  }
}

// The table's time is a little behind when it answers, and a statement takes its time to arrive.
const AFTER_EXPIRY = 1;

/** ms until the next look: more for those further back, but no longer than the holder's lease lasts, and the own ticket lives. */
export function pollDelay(
  { ahead, holder }: Refused,
  { pollInterval, least = 0, behind = 0, ticketLife }: PollPace & { readonly ticketLife: number },
): number {
  const unhurried = jitter(Math.max(pollInterval * (1 + ahead), least));
  const expiry = (holder?.remaining ?? Infinity) + AFTER_EXPIRY + (ahead > 0 ? jitter(behind) : 0);
  return Math.max(1, Math.min(unhurried, expiry, ticketLife / 4));
}

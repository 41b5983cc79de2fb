import type { AcquireRequest, AcquireResult, HolderInfo, StoreHold } from '../../core/contract/index.js';
import { jitter } from '../../utils/jitter.js';
import { WakeSignal } from '../../utils/wake-signal.js';

/** Somebody else has the key: try again when notified, and after `retryIn` ms at the latest. */
export interface Refusal {
  readonly holder: HolderInfo | undefined;
  readonly retryIn: number;
}

/** One try against the store. A rejection ends the loop. */
export type Attempt = () => Promise<StoreHold | Refusal>;

/** Those of one process who wait. The store notifies them; one that only polls notifies nobody. */
export interface Waiters {
  add(request: AcquireRequest, wakeSignal: WakeSignal): void;
  /** @param failed whether the wait ended with an error */
  delete(request: AcquireRequest, wakeSignal: WakeSignal, failed: boolean): void;
}

/**
 * Tries until the key is granted: try, sleep until notified or until the poll is due, try again. Rejects when the request is aborted.
 * @param refused the answer to a first try, where there was one before it was known that anybody waits
 * @param wakeSignal that of the first try, which may have been notified already
 */
export async function waitLoop(
  request: AcquireRequest,
  waiters: Waiters,
  attempt: Attempt,
  refused?: Refusal,
  wakeSignal = new WakeSignal(),
): Promise<AcquireResult> {
  waiters.add(request, wakeSignal);
  let failed = true;
  try {
    let outcome = refused ?? (await attempt());
    while (!('release' in outcome)) {
      request.onStatus({ kind: 'contended', holder: outcome.holder });
      // The signal is asked for only here: making one costs about as much as a local acquisition.
      await wakeSignal.sleep(outcome.retryIn, request.signal);
      outcome = await attempt();
    }
    failed = false;
    return { acquired: true, hold: outcome };
  } finally {
    waiters.delete(request, wakeSignal, failed);
  }
}

/** The answer to a single try. */
export function answered(outcome: StoreHold | Refusal): AcquireResult {
  return 'release' in outcome ? { acquired: true, hold: outcome } : { acquired: false, holder: outcome.holder };
}

/** ms until the next poll of a store that pushes: soon after the lease has run out, and now and then before, for a message that was lost. */
export function untilNextPoll(pollInterval: number, remaining = Infinity): number {
  return Math.min(jitter(pollInterval), remaining + 1 + Math.random() * 10);
}

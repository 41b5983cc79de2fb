import type { AcquireRequest, AcquireResult, HolderInfo, StoreHold } from '../../core/contract/index.js';
import { jitter } from '../../utils/backoff.js';
import { WakeSignal } from '../../utils/wake-signal.js';

/** The key is held. The waiter retries when it is notified, or after `retryIn` ms at the latest. */
export interface Contention {
  readonly holder: HolderInfo | undefined;
  readonly retryIn: number;
}

/** One attempt to acquire the key. A rejection ends the loop. */
export type Attempt = () => Promise<StoreHold | Contention>;

/** The waiters of one process, registered so that the store can wake them. A polling store never does. */
export interface Waiters {
  add(request: AcquireRequest, wakeSignal: WakeSignal): void;
  /** @param failed whether the wait ended with an error */
  delete(request: AcquireRequest, wakeSignal: WakeSignal, failed: boolean): void;
}

/**
 * Retries until the key is granted, sleeping until a wake-up or the next poll. Rejects when the request is aborted.
 * @param refused the result of the first attempt, if the caller has already made it
 * @param wakeSignal the signal of that attempt, which may already have been notified
 */
export async function waitLoop(
  request: AcquireRequest,
  waiters: Waiters,
  attempt: Attempt,
  refused?: Contention,
  wakeSignal = new WakeSignal(),
): Promise<AcquireResult> {
  waiters.add(request, wakeSignal);
  let failed = true;
  try {
    let outcome = refused ?? (await attempt());
    while (!('release' in outcome)) {
      request.onStatus({ kind: 'contended', holder: outcome.holder });
      await wakeSignal.sleep(outcome.retryIn, request.signal);
      outcome = await attempt();
    }
    failed = false;
    return { acquired: true, hold: outcome };
  } finally {
    waiters.delete(request, wakeSignal, failed);
  }
}

/**
 * Returns the delay in ms until the next poll: just after the holder's lease expires, or after `pollInterval` in case a
 * wake-up is lost.
 */
export function untilNextPoll(pollInterval: number, remaining = Infinity): number {
  return Math.min(jitter(pollInterval), remaining + 1 + Math.random() * 10);
}

import type { AcquireRequest, AcquireResult, HolderInfo, StoreHold } from '../../core/contract/index.js';
import { jitter } from '../../utils/backoff.js';
import { WakeSignal } from '../../utils/wake-signal.js';

/** A refusal. The waiter retries when it is notified, or after `retryIn` ms. */
export interface Contention {
  readonly holder: HolderInfo | undefined;
  readonly retryIn: number;
}

export type Attempt = () => Promise<StoreHold | Contention>;

/** The waiters of one process, registered so that the store can wake them. */
export interface Waiters {
  add(request: AcquireRequest, wakeSignal: WakeSignal): void;
  delete(request: AcquireRequest, wakeSignal: WakeSignal, failed: boolean): void;
}

/**
 * Retries until the key is granted, sleeping until a wake-up or the next poll. A caller that has already made the first
 * attempt passes its result as `refused`, and its `wakeSignal`, which may have been notified.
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

/** Returns the ms until just after the holder's lease expires, or `pollInterval` in case a wake-up is lost. */
export function untilNextPoll(pollInterval: number, remaining = Infinity): number {
  return Math.min(jitter(pollInterval), remaining + 1 + Math.random() * 10);
}

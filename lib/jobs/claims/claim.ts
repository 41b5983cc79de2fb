import { CLAIM_PREFIX } from '../../core/keys/index.js';
import type { Tick } from '../timetable/tick.js';

/** In ms. */
export interface ClaimLimits {
  readonly maxClockSkew: number;
  readonly maxDelay: number;
}

/**
 * The job's key keeps its spelling, as in the claims of 0.1.0. Beside such an instance, its canonical form would let a
 * tick run twice.
 */
export function claimKey(jobKey: string, tick: Tick): string {
  return `${CLAIM_PREFIX}${jobKey}:${tick.id}`;
}

/** Reverses {@link claimKey}. The claim of a timeout has no time. */
export function parseClaimKey(key: string): { readonly jobKey: string; readonly time: number | undefined } {
  const end = key.lastIndexOf(':');
  const time = Number(key.slice(end + 1));
  return { jobKey: key.slice(CLAIM_PREFIX.length, end), time: Number.isNaN(time) ? undefined : time };
}

export function deadlineOf({ time, window }: Tick, { maxDelay }: ClaimLimits): number {
  return time + window + maxDelay;
}

/** Returns how long a claim must last, in ms: until the deadline has passed on the slowest clock. */
export function claimTtl(tick: Tick, limits: ClaimLimits, now: number): number {
  return Math.ceil(deadlineOf(tick, limits) - Math.min(tick.time, now) + limits.maxClockSkew);
}

import { HAND_OFF_BITS } from '../contract/index.js';
import type { Hold } from './hold.js';
import { limitOf, type LockRequest } from './lock.request.js';

/** Limits on passing a lease between local callers before other processes get their turn. */
export interface HandOffLimits {
  /** The number of consecutive hand-offs; 0 disables them. */
  readonly max: number;
  /** The time after the store's grant, in ms. */
  readonly time: number;
}

export const DEFAULT_HAND_OFF: HandOffLimits = { max: 100, time: 25 };

const MAX_HAND_OFFS = 2 ** Number(HAND_OFF_BITS) - 1;

/** Combines the store's token with the number of hand-offs, so that each local holder gets a larger token. */
export function fencingToken(fence: bigint, handOffs: number): bigint {
  return (fence << HAND_OFF_BITS) | BigInt(handOffs);
}

/** Whether the next caller can take over the lease of a released hold without a round trip. */
export function canHandOff(hold: Hold, next: LockRequest, { max, time }: HandOffLimits, now: number): boolean {
  const { lease, request } = hold;
  // The next caller inherits the rest of the lease, which must leave time for a renewal.
  const minRemaining = lease.isRenewable ? request.ttl / 2 : 1;
  return (
    isEligible(request) &&
    isEligible(next) &&
    next.ttl === request.ttl &&
    !lease.mayExceedTtl &&
    !hold.sharesToken &&
    hold.handOffs < Math.min(max, MAX_HAND_OFFS) &&
    now - lease.grantedAt < time &&
    lease.validUntil - now >= minRemaining
  );
}

function isEligible(request: LockRequest): boolean {
  return request.handOff && request.renew && limitOf(request) === 1;
}

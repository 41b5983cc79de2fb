import { HAND_OFF_BITS } from '../../contract/index.js';
import { limitOf, type LockRequest } from '../calls/lock-request.js';
import type { Hold } from './hold.js';

/** Limits on passing a lease between local callers before other processes get their turn. */
export interface HandOffLimits {
  /** How many further callers one lease may serve. 0 disables hand-offs and groups of readers. */
  readonly max: number;
  /** How long after the store's grant hand-offs are allowed, in ms. */
  readonly time: number;
}

export const DEFAULT_HAND_OFF: HandOffLimits = { max: 100, time: 25 };

const MAX_HAND_OFFS = 2 ** Number(HAND_OFF_BITS) - 1;
/** The fraction of its ttl that a reader with `renew: false` may lose by joining a lease that is already held. */
const MAX_UNRENEWED_AGE = 1 / 100;

/** Combines the store's token with the number of hand-offs, so that each local holder gets a larger token. */
export function fencingToken(fence: bigint, handOffs: number): bigint {
  return (fence << HAND_OFF_BITS) | BigInt(handOffs);
}

export function canHandOff(hold: Hold, next: LockRequest, limits: HandOffLimits, now: number): boolean {
  const { lease, request } = hold;
  return (
    limitOf(request) !== Infinity &&
    request.renew &&
    canUseSameLease(request, next) &&
    !hold.isBorrowed &&
    lease.raisedToken === undefined &&
    hold.handOffs < Math.min(limits.max, MAX_HAND_OFFS) &&
    isFresh(hold, limits, now)
  );
}

export function canJoinGroup(first: LockRequest, size: number, reader: LockRequest, { max }: HandOffLimits): boolean {
  return (
    limitOf(reader) === Infinity &&
    canUseSameLease(first, reader) &&
    // With `minHold`, one holder retains the lease after its release, so the lease cannot be shared.
    first.minHold === 0 &&
    reader.minHold === 0 &&
    // A single attempt does not enter the store's queue.
    first.wait > 0 === reader.wait > 0 &&
    size <= Math.min(max, MAX_HAND_OFFS)
  );
}

/** Like a hand-off, a reader that joins a hold may pass a writer in another process. */
export function canJoinHold(hold: Hold, reader: LockRequest, limits: HandOffLimits, now: number): boolean {
  return canJoinGroup(hold.request, hold.lease.holderCount, reader, limits) && isFresh(hold, limits, now);
}

function isFresh({ lease, request: { ttl, renew } }: Hold, { time }: HandOffLimits, now: number): boolean {
  // The rest must leave time for a renewal.
  const minRemaining = lease.isRenewable ? ttl / 2 : 1;
  const maxAge = renew ? time : Math.min(time, ttl * MAX_UNRENEWED_AGE);
  return !lease.mayExceedTtl && now - lease.grantedAt < maxAge && lease.validUntil - now >= minRemaining;
}

function canUseSameLease(one: LockRequest, other: LockRequest): boolean {
  return (
    one.handOff &&
    other.handOff &&
    one.renew === other.renew &&
    one.ttl === other.ttl &&
    limitOf(one) === limitOf(other)
  );
}

import { LockFencedError, LockOptionsError } from '../core/errors/index.js';
import { show } from '../core/options/duration.js';

/** A lock, what {@link fencingFrom} has read from a request, or a bare token. */
export type Fenced = bigint | { readonly fencingToken: bigint };

const LARGEST = 2n ** 63n - 1n;

/** @throws LockOptionsError unless it is a token, or something that has one */
export function tokenOf(fenced: Fenced, place: string): bigint {
  const token: unknown = typeof fenced === 'object' && (fenced as unknown) !== null ? fenced.fencingToken : fenced;
  if (typeof token === 'bigint' && token > 0n && token <= LARGEST) return token;
  throw new LockOptionsError(
    `${place}: the fencing token is ${show(token)}, but must be a bigint from 1 to 2^63 - 1: pass a lock, or its fencingToken.`,
  );
}

/** Explains why `resource`, which stores the token `stored` (0 for none), has refused `token`. */
export function fencedError(resource: string, token: bigint, stored: bigint): LockFencedError {
  const reason =
    stored > token
      ? `a later holder has claimed it with ${stored}. Acquire the lock again and start over from claim()`
      : 'it is not claimed with that token. Read it with claim() before writing, under the same lock';
  return new LockFencedError(`${resource} refused the fencing token ${token}: ${reason}.`, token);
}

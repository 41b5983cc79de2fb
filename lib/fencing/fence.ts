import { LockFencedError, LockOptionsError } from '../core/errors/index.js';
import { show } from '../utils/show.js';

/** A source of a fencing token: a lock, the result of {@link fencingFrom}, or the token itself. */
export type Fenced = bigint | { readonly fencingToken: bigint };

const MAX_TOKEN = 2n ** 63n - 1n;

export function tokenOf(fenced: Fenced, callSite: string): bigint {
  const token: unknown = typeof fenced === 'object' && (fenced as unknown) !== null ? fenced.fencingToken : fenced;
  if (typeof token === 'bigint' && token > 0n && token <= MAX_TOKEN) return token;
  throw new LockOptionsError(
    `${callSite}: the fencing token is ${show(token)}, but must be a bigint from 1 to 2^63 - 1: pass a lock, or its fencingToken.`,
  );
}

/** @param stored the token that `resource` has, or 0 for none */
export function fencedError(resource: string, token: bigint, stored: bigint): LockFencedError {
  const reason =
    stored > token
      ? `a later holder has read it with ${stored}. Acquire the lock again and start over from read()`
      : 'it was not read with that token. Call read() under the same lock, and compute the write from its result';
  return new LockFencedError(`${resource} refused the fencing token ${token}: ${reason}.`, token);
}

// The owner token of a claim can carry marks for other processes: its first half then holds them, and the second
// remains random. A token without marks is random throughout, as in 0.1.0.
import { ownerToken } from './owner-token.js';

const MARKED = 'c1a1c1a1c1a1c1a';
const BITS = { isDurable: 1, isStandby: 2, isExtended: 4 };

export interface ClaimMarks {
  /** Any instance with `catchUp` or `retries` may run the tick, not only the winner. */
  readonly isDurable: boolean;
  /** The winner does not serve requests, and no instance that does has asked for the tick. */
  readonly isStandby: boolean;
  /** The claim lasts while its tick can be caught up on, or waits for an earlier one. */
  readonly isExtended: boolean;
}

export function marksOf(owner = ''): ClaimMarks {
  const bits = owner.startsWith(MARKED) ? parseInt(owner.charAt(MARKED.length), 16) : 0;
  const has = (bit: number): boolean => (bits & bit) !== 0;
  return { isDurable: has(BITS.isDurable), isStandby: has(BITS.isStandby), isExtended: has(BITS.isExtended) };
}

export function withMarks(change: Partial<ClaimMarks>, owner = ownerToken()): string {
  const bitsOf = (marks: ClaimMarks): number =>
    Object.entries(BITS).reduce((bits, [name, bit]) => (marks[name as keyof ClaimMarks] ? bits | bit : bits), 0);
  const bits = bitsOf({ ...marksOf(owner), ...change });
  return bits === bitsOf(marksOf(owner)) ? owner : MARKED + bits.toString(16) + identityOf(owner);
}

/** Returns the part of a token by which a winner recognizes its claim after another process has changed the marks. */
export function identityOf(owner = ''): string {
  return owner.slice(MARKED.length + 1);
}

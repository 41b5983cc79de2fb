// The safety checkers of both the simulation and the fault suite. Each of the two decides which findings a fault explains.
import { checkHistory, type HistoryEvent, type RecordedHold } from '../../lib/testing/conformance/history-checker.js';

/** The time for which one caller relied on a lock. */
export interface Interval {
  readonly key: string;
  readonly token: bigint;
  /** The number of holders that the lock allows: 1 if it is exclusive, `Infinity` if it is shared. */
  readonly limit: number;
  /** In ms. */
  readonly from: number;
  /** In ms; `Infinity` while the lock is held. */
  readonly to: number;
}

export interface Findings<Hold> {
  /** Each hold that began although its key was at its limit, with the holds that had the key then. */
  readonly overlaps: readonly { readonly hold: Hold; readonly others: readonly Hold[] }[];
  /** Each hold whose token is not larger than that of an earlier, conflicting hold. */
  readonly regressions: readonly { readonly earlier: Hold; readonly later: Hold }[];
}

/** Checks mutual exclusion and the order of tokens. Holds that begin at the same time count in the order given. */
export function checkHolds<Hold extends Interval>(holds: readonly Hold[]): Findings<Hold> {
  const events = holds.map(({ key, token, limit, from, to }, index): HistoryEvent => {
    const validUntil = to === Infinity ? undefined : nanoseconds(to);
    return { type: 'acquired', process: String(index), key, token, limit, at: nanoseconds(from), validUntil };
  });
  const { overlaps, fenceViolations } = checkHistory(events);
  const original = ({ process }: RecordedHold): Hold => holds[Number(process)]!;
  return {
    overlaps: overlaps.map(({ second }) => {
      const hold = original(second);
      const others = holds.filter(({ key, from, to }) => key === hold.key && from <= hold.from && to > hold.from);
      return { hold, others: others.filter((other) => other !== hold) };
    }),
    regressions: fenceViolations.map(({ earlier, later }) => ({ earlier: original(earlier), later: original(later) })),
  };
}

/** A counter that starts at 0, and is incremented by read-modify-write. */
export interface Counter {
  readonly value: number;
  readonly acceptedIncrements: number;
}

export const lostUpdates = ({ value, acceptedIncrements }: Counter): number => acceptedIncrements - value;

const nanoseconds = (ms: number): bigint => BigInt(Math.round(ms * 1e6));

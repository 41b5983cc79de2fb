// The safety checkers of both the simulation and the fault suite. Each of the two decides which findings a fault
// explains.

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
  const overlaps: Findings<Hold>['overlaps'][number][] = [];
  const regressions: Findings<Hold>['regressions'][number][] = [];
  const keys = new Map<string, { active: Hold[]; highest?: Hold; highestExclusive?: Hold }>();
  const malformed = holds.find(({ from, to }) => !Number.isFinite(from) || !(to > -Infinity));
  if (malformed) throw new Error(`A hold of ${malformed.key} lasts from ${malformed.from} to ${malformed.to}.`);
  // A hold that expired before it began was never relied on.
  for (const hold of holds.filter(({ from, to }) => from < to).sort((a, b) => a.from - b.from)) {
    const history = keys.get(hold.key) ?? { active: [] };
    keys.set(hold.key, history);
    const others = history.active.filter(({ to }) => to > hold.from);
    if (others.length >= Math.min(hold.limit, ...others.map(({ limit }) => limit))) overlaps.push({ hold, others });
    history.active = [...others, hold];

    // The grant order of holders that can share the key is unknown, so they are compared only with exclusive holds.
    const earlier = hold.limit === 1 ? history.highest : history.highestExclusive;
    if (earlier && earlier.token >= hold.token) regressions.push({ earlier, later: hold });
    if (hold.token > (history.highest?.token ?? -1n)) history.highest = hold;
    if (hold.limit === 1 && hold.token > (history.highestExclusive?.token ?? -1n)) history.highestExclusive = hold;
  }
  return { overlaps, regressions };
}

/** A counter that starts at 0, and is incremented by read-modify-write. */
export interface Counter {
  readonly value: number;
  readonly acceptedIncrements: number;
}

export const lostUpdates = ({ value, acceptedIncrements }: Counter): number => acceptedIncrements - value;

import type { StoreGuarantees } from '../../../lib/index.js';
import { checkHolds, lostUpdates, type Counter } from '../../support/checkers.js';
import { faultsOf, holdsOf, type Fault, type HistoryEntry, type Hold } from './history.js';
import { TTL_MS } from './workloads.js';

export interface Observations {
  readonly history: readonly HistoryEntry[];
  readonly guarantees: StoreGuarantees;
  readonly counters?: { readonly fenced: Counter; readonly unfenced: Counter };
}

export interface Verdict {
  /** The holds that began while their key was at its limit, whether or not a fault explains that. */
  readonly overlaps: readonly Hold[];
  /** The holds whose token was too small. */
  readonly regressions: readonly Hold[];
  /** Empty if the store has kept its guarantees. */
  readonly violations: readonly string[];
}

/** Judges a history by what the store guarantees. */
export function judge({ history, guarantees, counters }: Observations): Verdict {
  const holds = holdsOf(history);
  const findings = checkHolds(holds);
  const excuses = faultsOf(history).filter((fault) => mayEndLocks(fault, guarantees));

  const unexplained = findings.overlaps.filter(({ hold, others }) => {
    const explains = (fault: Fault) => {
      // The holder of a lease that the store has forgotten must not succeed in renewing it.
      const deadline = guarantees.expiry === 'lease' ? Math.max(fault.to, hold.from) + TTL_MS : Infinity;
      return (
        fault.from <= hold.from && [hold, ...others].some((stale) => isExposed(stale, fault) && stale.to <= deadline)
      );
    };
    return !excuses.some(explains);
  });

  const regressions = (guarantees.fencing === 'none' ? [] : findings.regressions).filter(({ earlier, later }) => {
    // A holder can learn of its grant after a fault has ended it, and after its successor has started. The store issued
    // those tokens in order.
    const isLate = later.requestedAt < earlier.from && excuses.some((fault) => isExposed(later, fault));
    return later.token === earlier.token || !isLate;
  });

  const lost = counters ? lostUpdates(counters.fenced) : 0;
  const isCounterIdle = guarantees.fencing !== 'none' && counters?.fenced.acceptedIncrements === 0;
  return {
    overlaps: findings.overlaps.map(({ hold }) => hold),
    regressions: regressions.map(({ later }) => later),
    violations: [
      ...unexplained.map(({ hold, others }) => `overlap: ${show(hold)} began during ${others.map(show).join(', ')}`),
      ...regressions.map(
        ({ earlier, later }) =>
          `token regression: ${show(later)} has ${later.token}, after ${show(earlier)} had ${earlier.token}`,
      ),
      ...(lost === 0 ? [] : [`lost updates: the fenced counter is ${lost} short`]),
      ...(holds.length === 0 || isCounterIdle ? ['no progress: no lock was held, or no fenced write accepted'] : []),
    ],
  };
}

/** Returns whether the store's guarantees allow a fault to end a lock before its holder knows. */
function mayEndLocks({ effect }: Fault, { survivesFailover }: StoreGuarantees): boolean {
  if (effect === 'data loss') return !survivesFailover;
  return effect === 'server defect';
}

/** Returns whether the store may have had the lock during the fault. */
const isExposed = (hold: Hold, fault: Fault): boolean => hold.requestedAt <= fault.to && hold.to >= fault.from;

const show = ({ id, key, from, to }: Hold): string => `${id} (${key}, ${from.toFixed(1)} to ${to.toFixed(1)} ms)`;

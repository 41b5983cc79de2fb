import { inspect } from 'node:util';
import { isLockError, LockErrorCode } from '../../../../lib/index.js';
import type { Invariant } from '../workload.js';

export interface Call {
  readonly process: string;
  readonly kind: string;
  /** Whether the call began before the store had recovered from a stall. */
  readonly mayMeetStall: boolean;
  /** Whether the call has completed within the measured period. */
  isMeasured: boolean;
  /** Any error other than contention. */
  error?: unknown;
}

/** The same calls with a timeout, and without one. */
export interface History {
  readonly impatient: Call[];
  readonly patient: Call[];
}

const completed = (calls: readonly Call[]): Call[] => calls.filter(({ isMeasured }) => isMeasured);

export function describeRates({ impatient, patient }: History): string {
  return `${completed(impatient).length} of ${impatient.length} calls completed, and ${completed(patient).length} without a timeout`;
}

export const INVARIANTS: Record<string, Invariant<History>> = {
  *'the load exceeds the capacity'(history) {
    if (completed(history.patient).length > history.patient.length / 2) yield describeRates(history);
  },

  *'an overloaded key completes half of its capacity, or a third with a stall'(history) {
    // An inherited request with another ttl costs a round trip and its hand-offs. A stall makes more calls inherit one.
    const share = history.impatient.some(({ mayMeetStall }) => mayMeetStall) ? 1 / 3 : 1 / 2;
    if (completed(history.impatient).length < completed(history.patient).length * share) yield describeRates(history);
  },

  *'every kind of call and every process is served'({ impatient }) {
    const served = new Set(completed(impatient).flatMap(({ kind, process }) => [kind, process]));
    for (const each of impatient.flatMap(({ kind, process }) => [kind, process])) {
      if (!served.has(each)) yield `${each} completed no call`;
    }
  },

  *'an overloaded key is reported as contended, also after a stall'({ impatient, patient }) {
    for (const { error, mayMeetStall } of [...impatient, ...patient]) {
      if (error !== undefined && !(mayMeetStall && isLockError(error, LockErrorCode.Unavailable))) yield inspect(error);
    }
  },
};

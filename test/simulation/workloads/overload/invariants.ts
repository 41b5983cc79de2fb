import { inspect } from 'node:util';
import type { Invariant } from '../workload.js';

export interface Call {
  readonly process: string;
  readonly kind: string;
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

  *'an overloaded key completes at least half of its capacity'(history) {
    if (completed(history.impatient).length < completed(history.patient).length / 2) yield describeRates(history);
  },

  *'every kind of call and every process is served'({ impatient }) {
    const served = new Set(completed(impatient).flatMap(({ kind, process }) => [kind, process]));
    for (const each of impatient.flatMap(({ kind, process }) => [kind, process])) {
      if (!served.has(each)) yield `${each} completed no call`;
    }
  },

  *'an overloaded key is reported as contended'({ impatient, patient }) {
    for (const { error } of [...impatient, ...patient]) if (error !== undefined) yield inspect(error);
  },
};

import type { Lock } from '../../../../lib/index.js';
import { checkHolds } from '../../../support/checkers.js';
import type { Process } from '../../model/process.js';
import type { Invariant } from '../workload.js';

export interface Term {
  readonly name: string;
  readonly process: Process;
  readonly lock: Lock;
  /** The number of calls of `onLeadershipLost()`. */
  notifications: number;
  hasSteppedDown: boolean;
}

export interface History {
  readonly terms: Term[];
  /** Logged errors that the plan did not cause. */
  readonly errors: unknown[];
  /** Whether there were candidates, but no leader, after all faults had ended. */
  endedLeaderless: boolean;
}

/** Does not read `lock.held`, which would detect a loss on behalf of the engine's timers. */
export const isLeading = ({ notifications }: Term): boolean => notifications === 0;

/** Checked after every step. */
export const INVARIANTS: Record<string, Invariant<History>> = {
  *'a leader is notified before its successor starts, unless it is paused'({ terms }) {
    for (const { name, process } of terms.slice(0, -1).filter(isLeading)) {
      const now = process.host.now();
      if (!process.host.wasPaused(now, now)) yield `${name} still leads`;
    }
  },

  *'the end of a term aborts the signal and calls the hook once'({ terms }) {
    for (const { name, lock, process, notifications, hasSteppedDown } of terms) {
      const { aborted } = lock.signal;
      if (!aborted && (hasSteppedDown || process.shutdownAt !== Infinity)) yield `${name} was not aborted`;
      if (notifications !== Number(aborted)) yield `${name} was notified ${notifications} times`;
    }
  },

  *'a cancellation is not logged'({ errors }) {
    yield* errors.map(String);
  },

  *'a leader is elected eventually'({ endedLeaderless }) {
    if (endedLeaderless) yield 'no candidate leads';
  },
};

/** Checked once, at the end of a run. */
export const HISTORY_INVARIANTS: Record<string, Invariant<History>> = {
  *'each leader has a larger token'({ terms }) {
    const holds = terms.map(({ name, lock: { key, fencingToken: token } }, index) => ({
      name,
      key,
      token,
      limit: 1,
      from: index,
      to: index + 1,
    }));
    for (const { later } of checkHolds(holds).regressions) yield `${later.name} has ${later.token}`;
  },
};

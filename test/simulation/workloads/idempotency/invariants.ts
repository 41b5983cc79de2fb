import type { DuplicateReason } from '../../../../lib/core/engine/reporting/idempotency-events.js';
import { isLockError } from '../../../../lib/index.js';
import { affectsAll } from '../../environment.js';
import type { World } from '../../model/world.js';
import type { Invariant } from '../workload.js';
import { LOCK_KEY, type PlannedCall } from './plan.js';

export interface Call extends PlannedCall {
  readonly name: string;
  started: boolean;
  /** Whether the store had no lease for a write of its record. */
  hasLostLease?: boolean;
  /** The result, the message of an exception, or the code of a lock error. */
  received?: unknown;
  /** What the method returned or threw, before any commit. */
  settled?: PromiseSettledResult<unknown>;
  /** The events that were emitted in the async context of the call. */
  readonly outcomes: string[];
  readonly duplicates: { readonly reason: DuplicateReason; readonly at: number }[];
  /** `Infinity` for what has not happened. */
  readonly times: { called: number; bodyEnded: number; ended: number };
}

export interface History {
  readonly world: World;
  readonly lockTtl: number;
  readonly calls: readonly Call[];
  /** The calls whose bodies started, in that order. */
  readonly runs: Call[];
  /** The calls whose records the store accepted. */
  readonly recorded: Call[];
}

/** The time in which a waiter learns that a key is free: the longest poll interval, and a few round trips. */
const NOTICE_MS = 400;

const OUTCOME_BY_CODE: Readonly<Record<string, string>> = {
  IDEMPOTENCY_CONFLICT: 'conflict',
  IDEMPOTENCY_MISMATCH: 'mismatch',
  IDEMPOTENCY_NOT_REPLAYABLE: 'notReplayable',
  LOCK_UNAVAILABLE: 'unavailable',
};

/** Derives the outcome of a call from what its caller can observe. */
function observedOutcome({ started, settled }: Call): string {
  if (started) return 'executed';
  // A lock that skips returns `undefined`.
  if (settled?.status === 'fulfilled') return settled.value === undefined ? 'cancelled' : 'replayed';
  const error: unknown = settled?.reason;
  return isLockError(error) && error.key !== LOCK_KEY ? (OUTCOME_BY_CODE[error.code] ?? 'cancelled') : 'cancelled';
}

/** When `maxHold` freed the key of a call, if it did. */
const revokedAt = ({ duplicates }: Call): number =>
  duplicates.find(({ reason }) => reason === 'maxHold')?.at ?? Infinity;

const completes = ({ outcome }: Call): boolean => outcome !== 'refusal' && outcome !== 'error';

/** The documented gaps: `maxHold` has ended, the process crashed, or its faults can have outlasted the lease. */
function isInGap({ world, lockTtl }: History, call: Call): boolean {
  if (revokedAt(call) !== Infinity) return true;
  // A call reports only its first cause, so a takeover hides the end of its maxHold.
  if (call.duplicates[0]?.reason === 'takeover' && call.times.ended - call.times.called >= call.maxHold) return true;
  const { faults, timeout } = world.environment;
  const process = world.process(call.process);
  const own = faults.filter((fault) => affectsAll(fault) || world.process(fault.process) === process);
  return process.host.crashed || own.reduce((sum, { duration }) => sum + duration + timeout, 0) > lockTtl / 2;
}

export const INVARIANTS: Record<string, Invariant<History>> = {
  *'a completed body does not run again'(history) {
    for (const [index, run] of history.runs.entries()) {
      if (!completes(run) || isInGap(history, run)) continue;
      // A late reply can start a body whose lease has already expired.
      const again = history.runs.slice(index + 1).find((other) => other.key === run.key && !isInGap(history, other));
      if (again) yield `${again.name} ran after ${run.name}`;
    }
  },

  *'only a body that has completed is recorded'({ recorded }) {
    for (const call of recorded) {
      if (!call.started) yield `${call.name} left a record, but never started`;
      else if (!completes(call)) yield `${call.name} left a record, but failed`;
    }
  },

  *'a replay is a recorded result that its caller received as a success'({ calls, recorded }) {
    for (const { name, key, started, received } of calls) {
      if (started || !/^call |NOT_REPLAYABLE/.test(String(received))) continue;
      const source = recorded.find((call) => call.key === key);
      const isReplayable = source === undefined || (source.outcome === 'data' && source.commit !== 'fails');
      const expected = isReplayable ? source?.name : 'IDEMPOTENCY_NOT_REPLAYABLE';
      if (received !== expected) yield `${name} received ${String(received)} instead of ${expected}`;
    }
  },

  *'a late result does not replace a record'({ recorded }) {
    for (const call of recorded) {
      const first = recorded.find(({ key }) => key === call.key)!;
      if (first !== call) yield `${call.name} replaced the record of ${first.name}`;
    }
  },

  *'each call reports the one outcome that its caller saw'({ calls }) {
    for (const call of calls) {
      const [reported, expected] = [call.outcomes.join(' and '), observedOutcome(call)];
      if (reported !== expected) yield `${call.name} reported "${reported}" instead of "${expected}"`;
    }
  },

  *'a completed body whose lease did not last until its record reports a possible duplicate'({ runs, recorded }) {
    for (const run of runs.filter(completes)) {
      if ((run.hasLostLease || !recorded.includes(run)) && run.duplicates.length === 0) yield `${run.name} did not`;
    }
  },

  *'a possible duplicate is reported once, and has a cause'({ world, calls }) {
    for (const { name, maxHold, duplicates, times } of calls) {
      if (duplicates.length > 1) yield `${name} reported ${duplicates.length}`;
      for (const { reason, at } of duplicates) {
        const hasCause = reason === 'maxHold' ? at - times.called >= maxHold : world.environment.faults.length > 0;
        if (!hasCause) yield `${name} reported ${reason}`;
      }
    }
  },

  *'maxHold frees the key'({ world, calls, runs }) {
    if (world.environment.faults.length > 0) return;
    for (const run of runs) {
      if (run.duration > run.maxHold && revokedAt(run) > run.times.bodyEnded) yield `${run.name} outlasted its maxHold`;
    }
    const holders = calls.filter((call) => ['executed', 'cancelled'].includes(observedOutcome(call)));
    for (const { name, key, times } of calls.filter((call) => observedOutcome(call) === 'conflict')) {
      const at = times.ended;
      const mayHold = (holder: Call): boolean => {
        const { called, bodyEnded, ended } = holder.times;
        // A late result takes the key again, for its record.
        const isOverdue = revokedAt(holder) + NOTICE_MS < at && at < bodyEnded;
        return holder.key === key && called <= at && at <= ended + NOTICE_MS && !isOverdue;
      };
      if (!holders.some(mayHold)) yield `${name} met a conflict on a key that nobody may hold`;
    }
  },
};

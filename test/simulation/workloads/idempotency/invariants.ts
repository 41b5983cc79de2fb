import { affectsAll } from '../../environment.js';
import type { World } from '../../model/world.js';
import type { Invariant } from '../workload.js';
import type { PlannedCall } from './plan.js';

export interface Call extends PlannedCall {
  readonly name: string;
  started: boolean;
  /** The result, the message of an exception, or the code of a lock error. */
  received?: unknown;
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

const completes = ({ outcome }: Call): boolean => outcome !== 'refusal' && outcome !== 'error';

/** The documented gap: the process crashed, or its faults can have outlasted the lease. */
function isInGap({ world, lockTtl }: History, call: Call): boolean {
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
};

import { LONG_HELD_PREFIX } from './arrivals.js';
import { faultsOf, holdsOf, type HistoryEntry } from './history.js';
import type { Observations } from './verdict.js';

/** The `wait` of the calls. One that takes longer counts as failed. */
export const WAIT_MS = 2_000;
/** A store has recovered when all calls that arrive for this long succeed. */
const STEADY_MS = 2_000;
/** A server needs a moment to notice that a connection was closed, so a count matters only if it lasts this long. */
const SUSTAINED_MS = 1_000;

export interface LoadVerdict {
  /** The highest sustained value of each gauge. */
  readonly peaks: readonly { readonly gauge: string; readonly count: number; readonly limit: number }[];
  /** `ms` is `null` if the calls never became steady. */
  readonly recoveries: readonly { readonly fault: string; readonly ms: number | null }[];
  readonly violations: readonly string[];
}

/**
 * Judges whether a store under load has stayed within its limits on the server, and has recovered from each fault in
 * time.
 */
export function judgeLoad({ history, guarantees }: Observations, maxRecoveryMs: number): LoadVerdict {
  const violations: string[] = [];
  const faults = faultsOf(history);

  const peaks = peaksOf(history);
  for (const { gauge, count, limit } of peaks) {
    if (count > limit) violations.push(`over the limit: the server had ${count} ${gauge}, and the limit is ${limit}`);
  }
  if (peaks.length === 0 || peaks.some(({ count }) => count === 0)) {
    violations.push('not measured: the server never reported the sessions of the workers');
  }

  const recoveries = faults.map((fault, index) => {
    if (callsOf(history, fault.from, fault.to).every(({ succeeded }) => succeeded)) {
      violations.push(`no effect: no call failed during ${fault.name}, so it has tested nothing`);
    }
    const ms = timeToRecover(history, fault.to, faults[index + 1]?.from);
    if (ms === undefined) violations.push(`no recovery: calls kept failing after ${fault.name}`);
    else if (ms > maxRecoveryMs) violations.push(`slow recovery: calls failed for ${ms} ms after ${fault.name}`);
    return { fault: fault.name, ms: ms ?? null };
  });

  // A lease outlasts the faults of this profile. A session need not.
  if (guarantees.expiry === 'lease') {
    const lost = holdsOf(history).filter(({ key, outcome }) => key.startsWith(LONG_HELD_PREFIX) && outcome === 'lost');
    violations.push(
      ...lost.map(({ key, to }) => `lost lease: ${key} was not renewed, and ended at ${to.toFixed()} ms`),
    );
  }
  return { peaks, recoveries, violations };
}

/** Returns the ms from `since` to the first steady period before `until`, or `undefined` if there has been none yet. */
export function timeToRecover(history: readonly HistoryEntry[], since: number, until = Infinity): number | undefined {
  let steadyFrom = since;
  for (const { at, succeeded } of callsOf(history, since, until)) {
    if (!succeeded) steadyFrom = at;
    else if (at >= steadyFrom + STEADY_MS) return Math.round(steadyFrom - since);
  }
  return undefined;
}

/** Returns the calls that arrived in a period, in order. */
function callsOf(history: readonly HistoryEntry[], from: number, to: number) {
  const successes = new Map(history.filter((entry) => entry.type === 'succeeded').map(({ id, at }) => [id, at]));
  return history
    .filter((entry) => entry.type === 'arrived')
    .filter(({ at }) => at >= from && at < to)
    .map(({ id, at }) => ({ at, succeeded: (successes.get(id) ?? Infinity) <= at + WAIT_MS }))
    .sort((a, b) => a.at - b.at);
}

function peaksOf(history: readonly HistoryEntry[]): LoadVerdict['peaks'] {
  const all = history.filter((entry) => entry.type === 'gauge');
  return [...new Map(all.map(({ gauge, limit }) => [gauge, limit]))].map(([gauge, limit]) => {
    const samples = all.filter((sample) => sample.gauge === gauge && sample.count !== null);
    const sustained = samples.map(({ at }, first) => {
      const last = samples.findIndex((later) => later.at >= at + SUSTAINED_MS);
      return last < 0 ? 0 : Math.min(...samples.slice(first, last + 1).map(({ count }) => count!));
    });
    return { gauge, limit, count: Math.max(0, ...sustained) };
  });
}

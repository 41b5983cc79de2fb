import { isUnfinished } from '../../../../lib/jobs/durable/cursor.js';
import type { Invariant } from '../workload.js';
import type { History, Run } from './history.js';
import { LAST_TICK_MS, MAX_CLOCK_SKEW_MS, ticksOf } from './plan.js';

/** Checked once, when all calls have ended. */
export const INVARIANTS: Record<string, Invariant<History>> = {
  *'each attempt starts once, in the order of ticks and attempts'({ durableRuns }) {
    for (const [index, run] of durableRuns.entries()) {
      const last = durableRuns[index - 1];
      if (last && (run.tick - last.tick || run.attempt - last.attempt) <= 0) yield `${run.name} follows ${last.name}`;
    }
  },

  *'a tick has at most retries + 1 attempts'({ durableRuns, plan }) {
    for (const { name, attempt } of durableRuns) if (attempt > (plan.durable.retries ?? 0) + 1) yield name;
  },

  *'a durable run starts with a lock, and no two runs with a lock overlap'({ runs, plan }) {
    for (const { name, isPlain, hadLock, beside } of runs) {
      if (isPlain && !plan.overlap.withoutOverlapping) continue;
      if (!hadLock) yield `${name} has no lock`;
      for (const other of beside) yield `${name} overlaps ${other.name}`;
    }
  },

  *'no attempt is granted after a success was stored'({ durableRuns, cursors }) {
    for (const { name, tick, attempt } of durableRuns) {
      const versions = cursors.filter((cursor) => cursor.tick === tick);
      const granted = versions.findLastIndex((cursor) => cursor.state === 'running' && cursor.attempt === attempt);
      if (granted < 0 || versions.slice(0, granted).some(({ state }) => state === 'succeeded')) yield name;
    }
  },

  *'a success is stored, unless its process ends or a later tick has started'({ durableRuns, cursors }) {
    for (const { name, tick, outcome, process } of durableRuns) {
      if (outcome !== 'succeeded' || process.shutdownAt !== Infinity) continue;
      if (!cursors.some((each) => each.tick > tick || (each.tick === tick && each.state === 'succeeded'))) yield name;
    }
  },

  *'a plain and a durable process never both run a tick'(history) {
    const { reruns } = history;
    for (const plain of history.runs.filter(({ isPlain }) => isPlain)) {
      // A tick is listed as expired although a plain process has run it, if its claim has expired too.
      const others = history.runs.filter((run) => run !== plain && run.tick === plain.tick && !reruns.includes(run));
      for (const other of others) if (!isForgotten(history, plain, other)) yield `${plain.name} and ${other.name}`;
    }
  },

  *'no tick runs from before the cursor, unless it has fired on a durable process'({ durableRuns, cursors, fired }) {
    const createdAt = (cursors[0]?.grantedAt ?? 0) - MAX_CLOCK_SKEW_MS;
    const since = Math.min(createdAt, ...fired.filter(({ isPlain }) => !isPlain).map(({ tick }) => tick));
    for (const { name, tick } of durableRuns) if (tick < since) yield name;
  },

  *'without catchUp, only a tick that has fired runs'({ durableRuns, fired, plan }) {
    if (plan.durable.catchUp !== undefined) return;
    for (const { name, tick } of durableRuns) if (!fired.some((each) => each.tick === tick)) yield name;
  },

  *'without faults, no tick starts when it is too old'({ durableRuns, plan, world }) {
    if (world.environment.faults.length > 0) return;
    // The age is checked before the lock is taken and the cursor written.
    const limit = (plan.durable.catchUp ?? Infinity) + 20 * world.environment.latency;
    for (const { name, tick, attempt, at, process } of durableRuns)
      if (attempt === 1 && at + process.clockOffset - tick > limit) yield name;
  },

  *'a tick that has started succeeds, or uses all attempts or expires, and is reported'({
    cursors,
    durableRuns,
    reports,
    plan,
    failures,
  }) {
    const last = cursors.at(-1);
    const unfinished = last !== undefined && isUnfinished(last) ? last.tick : undefined;
    // A slower clock can start a tick that the others have dropped. They see its crash only at their next tick.
    const isDropped = reports.some(({ tick, kind }) => tick === unfinished && (kind === 'expired' || kind === 'late'));
    if (unfinished !== undefined && !isDropped) yield `the cursor ends as ${JSON.stringify(last)}`;
    for (const tick of ticksOf(plan).filter((each) => each !== unfinished)) {
      const attempts = durableRuns.filter((run) => run.tick === tick);
      const end = cursors.findLast((cursor) => cursor.tick === tick && cursor.state !== 'new');
      if (attempts.some(({ outcome }) => outcome === 'succeeded')) continue;
      if (attempts.length === 0 && end?.state !== 'failed') continue;
      if (end?.state === 'failed' && failures.some((each) => each.tick === tick && each.state === 'expired')) continue;
      if (end?.state !== 'failed' || end.attempt <= (plan.durable.retries ?? 0)) yield JSON.stringify(end);
      if (!reports.some((each) => each.tick === tick && each.kind === 'failed')) yield `${tick} failed in silence`;
    }
  },

  *'an attempt fails without a run only if its process ends or loses the lock'({ cursors, runs, losers, world }) {
    for (const { tick, attempt, state, instance } of cursors) {
      if ((state !== 'failed' && state !== 'retrying') || attempt === 0) continue;
      if (runs.some((run) => run.tick === tick && run.attempt === attempt)) continue;
      const process = world.processes.find(({ host }) => host.name === instance)!;
      if (process.shutdownAt === Infinity && !losers.has(process)) yield `attempt ${attempt} of ${tick}`;
    }
  },

  *'with catchUp, each tick runs unless it is too old'(history) {
    const { plan, cursors, reports, world } = history;
    const { catchUp } = plan.durable;
    if (catchUp === undefined || plan.durable.coalesce) return;
    // A plain process deletes a cursor that has not moved for longer than `catchUp`.
    const created = cursors.findLastIndex((cursor, index) => cursor.grantedAt > (cursors[index - 1]?.expiresAt ?? -1));
    const since = Math.min(...cursors.slice(created).map(({ tick }) => tick));
    for (const tick of ticksOf(plan).filter((each) => each > since && !isAccountedFor(history, each))) {
      const passedAt = cursors.findLast(({ next }) => next! <= tick)?.expiresAt ?? 0;
      if (passedAt <= tick + catchUp) yield `${tick} was passed over at ${passedAt}`;
      const isReported = reports.some(
        (each) => each.kind === 'expired' && each.tick <= tick && tick + catchUp < each.wallClock,
      );
      if (!history.failures.some((each) => each.tick === tick)) yield `${tick} is not listed`;
      if (!isReported && world.environment.faults.length === 0) yield `${tick} expired in silence`;
    }
  },

  *'without faults, a tick that has fired in time on a process that stays up runs'(history) {
    const { plan, world, fired } = history;
    if (plan.durable.catchUp !== undefined || world.environment.faults.length > 0 || plan.operations.length > 0) return;
    // A faster clock can start a later tick before this one is claimed.
    for (const { tick, process, isPlain } of fired)
      if (!isPlain && process.shutdownAt === Infinity && process.clockOffset === 0 && !isAccountedFor(history, tick))
        yield `${tick}`;
  },

  *'with coalesce, the last tick runs or is listed'(history) {
    const { plan, failures } = history;
    if (
      plan.durable.coalesce &&
      !isAccountedFor(history, LAST_TICK_MS) &&
      !failures.some(({ tick }) => tick === LAST_TICK_MS)
    )
      yield 'it has not';
  },

  *'a tick that the cursor gives up is listed'({ cursors, failures }) {
    for (const { tick, state } of cursors)
      if (state === 'failed' && !failures.some((each) => each.tick === tick)) yield `${tick}`;
  },

  *'without faults, no run starts in a pause'({ runs, operations, world }) {
    if (world.environment.faults.length > 0) return;
    for (const { sentAt, confirmedAt } of operations.filter(({ kind }) => kind === 'pause')) {
      const resumes = operations.filter((each) => each.kind === 'resume' && each.confirmedAt >= sentAt);
      // The pause is read before the lock is taken and the cursor written.
      const [from, to] = [
        confirmedAt + 20 * world.environment.latency,
        Math.min(...resumes.map((each) => each.sentAt)),
      ];
      for (const { name, isPlain, at } of runs) if (!isPlain && at > from && at < to) yield name;
    }
  },

  *'a request reruns a tick at most once'({ reruns, operations }) {
    for (const { name, tick, attempt, at } of reruns) {
      const same = reruns.filter((run) => run.tick === tick && run.at <= at);
      if (same.filter((run) => run.attempt === attempt).length > 1) yield `${name} is repeated`;
      if (same.length > operations.filter(({ kind, sentAt }) => kind === 'rerun' && sentAt <= at).length) yield name;
    }
  },

  *'in the end, no rerun is left, and no tick is listed whose success could be stored'({ finalStatus, runs }) {
    for (const { scheduledAt, rerun } of finalStatus?.failedTicks ?? []) {
      if (rerun !== undefined) yield `the rerun of ${scheduledAt} is ${rerun}`;
      for (const { name, tick, isPlain, outcome, process } of runs)
        if (tick === scheduledAt && !isPlain && outcome === 'succeeded' && process.shutdownAt === Infinity) yield name;
    }
  },

  *'without catchUp, a tick that has fired on a process that stays up runs, or is reported'(history) {
    const { durable, maxDelay, isMixed, operations } = history.plan;
    // A plain process deletes the cursor of a job that is paused for long.
    if (durable.catchUp !== undefined || (isMixed && operations.length > 0)) return;
    for (const { tick, process, isPlain } of history.fired) {
      if (isPlain || process.shutdownAt !== Infinity || isAccountedFor(history, tick)) continue;
      // A later tick can start while this one is still in time. The cursor then does not tell whether this one ran.
      const later = history.cursors.find((cursor) => cursor.state === 'running' && cursor.tick > tick);
      if (later !== undefined && later.grantedAt + process.clockOffset <= tick + maxDelay) continue;
      if (!history.reports.some((each) => each.tick === tick && each.kind !== 'claimed')) yield `${tick}`;
    }
  },
};

/** Whether a fault kept all processes from extending the claim of a plain run, so that its tick looks missed. */
function isForgotten(history: History, plain: Run, other: Run): boolean {
  const { plan, world } = history;
  const [claim, ...extensions] = history.plainClaimsOf(plain.tick).filter(({ grantedAt }) => grantedAt <= other.at);
  const hasLapsed = claim !== undefined && claim.expiresAt <= other.at && extensions.length === 0;
  const hasCause = world.environment.faults.length > 0 || plain.process.shutdownAt !== Infinity;
  return plan.durable.catchUp !== undefined && !other.isPlain && hasLapsed && hasCause;
}

/** Whether a tick has run or failed, or was won by a plain process that has ended or said why it did not run it. */
function isAccountedFor(history: History, tick: number): boolean {
  const reports = history.reports.filter((each) => each.tick === tick);
  if (history.runs.some((run) => run.tick === tick) || reports.some(({ kind }) => kind === 'failed')) return true;
  const winners = history.plainClaimsOf(tick).map(({ label }) => label);
  return history.world.processes.some(
    (process) =>
      winners.includes(process.host.name) &&
      (process.shutdownAt !== Infinity || reports.some((each) => each.process === process && each.kind !== 'claimed')),
  );
}

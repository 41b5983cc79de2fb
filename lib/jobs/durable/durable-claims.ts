// While a deploy adds or removes `catchUp` or `retries`, plain and durable instances have the same job. Both claim each
// tick. A plain instance runs the ticks that it wins, and any durable instance those that a durable one has won.
import type { Backend } from '../../core/engine/backend/backend.js';
import { marksOf } from '../../core/engine/backend/claim-owner.js';
import { checkedInspect } from '../../core/engine/backend/reply-validation.js';
import { claimKey, claimTtl, deadlineOf } from '../claims/claim.js';
import type { HeadStart } from '../claims/head-start.js';
import type { JobContext } from '../claims/job-run.js';
import type { ClaimedJob, DurableJob } from '../claims/job-settings.js';
import type { Tick } from '../timetable/tick.js';
import { cursorKey, cursorOf, isUnfinished } from './cursor.js';
import { JobStore } from './job-store.js';

export interface Claimant {
  readonly isDurable: boolean;
  readonly isExtended: boolean;
  readonly holder: string | undefined;
}

/** Claims a tick for all durable instances, and returns its claimant. */
export async function durableClaim(
  context: JobContext & { readonly headStart: HeadStart },
  backend: Backend,
  job: DurableJob,
  tick: Tick,
  givesUp: () => boolean,
  stop: AbortSignal,
): Promise<Claimant & { readonly hasWon: boolean }> {
  const { engine } = context.runtime;
  const isInterrupted = (): boolean => stop.aborted;
  const claim = await context.headStart.claim(backend, job, tick, { isOverdue: givesUp, isInterrupted });
  const claimant = claim.won
    ? { isDurable: true, isExtended: false, holder: engine.label, hasWon: true }
    : { ...claim.marks, holder: claim.holder, hasWon: false };
  const { catchUp } = job.durable;
  if (!claimant.isDurable && catchUp !== undefined)
    await new JobStore(context, backend, job.key, givesUp).persist(() =>
      keepClaim(context, backend, job, tick, catchUp),
    );
  return claimant;
}

export async function inspectClaim({ store }: Backend, jobKey: string, tick: Tick): Promise<Claimant | undefined> {
  const claim = await checkedInspect(store, claimKey(jobKey, tick));
  return claim && { ...marksOf(claim.owner), holder: claim.label };
}

/**
 * Keeps the tick of a plain instance from being caught up on, even if no durable instance is up, as after a rollback.
 * Deletes a cursor that is too old to catch up.
 */
export async function recordPlainRun(
  context: JobContext,
  backend: Backend,
  job: ClaimedJob,
  tick: Tick,
): Promise<void> {
  const givesUp = (): boolean =>
    context.runtime.engine.shutdown.announced.aborted || context.wallClock() >= deadlineOf(tick, job.onOneInstance);
  const stored = new JobStore(context, backend, job.key, givesUp);
  const found = await stored.read(cursorOf(job.key));
  if (found === undefined) return;
  const { next = found.value.tick, catchUp = 0 } = found.value;
  const isObsolete = next + catchUp + claimTtl(tick, job.onOneInstance, tick.time) < tick.time;
  if (isObsolete && !isUnfinished(found.value)) await backend.store.abandon(cursorKey(job.key), found.owner);
  else if (catchUp > 0) await stored.persist(() => keepClaim(context, backend, job, tick, catchUp));
}

/** Extends the claim of a plain instance for as long as its tick could be caught up on. */
function keepClaim(context: JobContext, backend: Backend, job: ClaimedJob, tick: Tick, catchUp: number): Promise<void> {
  const ttl = catchUp + claimTtl(tick, job.onOneInstance, tick.time);
  return context.runtime.engine.claims.mark(backend, claimKey(job.key, tick), { isExtended: true }, ttl);
}

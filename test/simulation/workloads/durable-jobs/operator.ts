import { isLockError } from '../../../../lib/index.js';
import type { Process } from '../../model/process.js';
import { JOB_KEY, type History } from './history.js';
import { LAST_TICK_MS, PROCESSES, type PlannedOperation } from './plan.js';

/** Longer than a run, the lease of its lock and a retry delay. */
const QUIET_MS = 20_000;
/** Long enough for a rerun of every tick, each behind a crashed one. */
const PATIENCE_MS = 600_000;

/** Does the planned operations. Then resumes the job, and reruns its failed ticks until no request is left. */
export async function operate(history: History): Promise<void> {
  const { plan, world } = history;
  const last = world.process(PROCESSES - 1);
  for (const { kind, after, process } of plan.operations) {
    await world.sleep(after);
    // A crash leaves its operation pending for good, so nothing waits for that.
    void attempt(world.process(process), kind, history);
  }
  await world.sleep(LAST_TICK_MS - world.timeline.now);
  for (const kind of ['resume', 'rerun'] as const) {
    await world.sleep(5_000);
    await attempt(last, kind, history);
  }
  // What an operator has started is no task of the simulation, which would end without it.
  for (let runs = -1; runs < history.runs.length || history.finalStatus?.failedTicks.some(({ rerun }) => rerun);) {
    runs = history.runs.length;
    await world.sleep(QUIET_MS);
    history.finalStatus = await last.locks.inspectJob(JOB_KEY).catch(() => undefined);
    if (world.timeline.now > PATIENCE_MS) return;
  }
}

async function attempt({ host, locks, shutdownAt }: Process, kind: PlannedOperation['kind'], history: History) {
  if (shutdownAt !== Infinity) return;
  const operation = { kind, sentAt: host.now(), confirmedAt: Infinity };
  history.operations.push(operation);
  host.log(`OPERATION ${kind}`);
  try {
    if (kind === 'pause') await locks.pauseJob(JOB_KEY);
    else if (kind === 'resume') await locks.resumeJob(JOB_KEY);
    else
      for (const { scheduledAt } of (await locks.inspectJob(JOB_KEY)).failedTicks)
        await locks.rerunJob(JOB_KEY, scheduledAt);
    operation.confirmedAt = host.now();
  } catch (error) {
    if (!isLockError(error)) throw error;
  }
}

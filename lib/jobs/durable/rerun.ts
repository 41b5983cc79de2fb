import type { Lock } from '../../core/engine/holding/lock.js';
import { sleep } from '../../utils/clock.js';
import { CONTROL_POLL_MS } from './control-watch.js';
import { errorText } from './control.js';
import type { DurableProgress } from './durable-progress.js';
import { crashOf, runAttempt, underJobLock } from './durable-run.js';
import { JobControls } from './job-controls.js';

/**
 * Runs the requested reruns, oldest first, under the job's lock. They leave the cursor alone. The next poll of the
 * job's control finds any that are left.
 */
export async function rerunTicks(progress: DurableProgress<unknown>, isInterrupted: () => boolean): Promise<void> {
  const { context, backend, job } = progress;
  const { clock, shutdown } = context.runtime.engine;
  if (context.headStart.isStandby(backend)) {
    // Every server polls at least once in this time.
    await sleep(clock, 1.5 * CONTROL_POLL_MS, { keepAlive: false, until: shutdown.announced });
    const cursor = (await progress.stored.read(progress.place))?.value;
    if (cursor?.onServer && context.headStart.timeLeftToServers(backend, job) > 0) return;
  }
  for (let hasRun = true; hasRun && !progress.isHalted;) {
    hasRun = false;
    // Waits for the lock, which a frequent job never leaves free for long.
    await underJobLock(progress, CONTROL_POLL_MS, async (lock) => {
      hasRun = await rerunOldest(progress, new JobControls(progress.storedUntil(isInterrupted)), lock);
    });
  }
}

/** Returns whether another tick may be waiting. */
async function rerunOldest(progress: DurableProgress<unknown>, controls: JobControls, lock: Lock): Promise<boolean> {
  const control = await controls.read();
  if (!control?.rerun || control.paused !== undefined) return false;
  const listed = (await controls.failures(control)).find(({ value }) => value.rerun);
  if (listed === undefined) return controls.recount().then(() => false);
  // The lock proves a crash only if it was still held after the read.
  const mayRun = (): boolean => lock.held && !progress.isHalted;
  if (!mayRun()) return false;

  const { tick, attempt, instance, rerun } = listed.value;
  const failedWith = (error: unknown) => ({ state: 'failed', rerun: undefined, error: errorText(error) }) as const;
  if (rerun === 'running') {
    const error = crashOf(progress, instance);
    progress.emit('jobFailed', { scheduledAt: tick, attempt, error, willRetry: false });
    await controls.change(listed, failedWith(error));
    return true;
  }
  const { label } = progress.context.runtime.engine;
  const started = await controls.change(listed, { rerun: 'running', attempt: attempt + 1, instance: label });
  if (started === undefined) return true;
  if (!mayRun()) return controls.change(started, listed.value).then(() => false);
  const outcome = await runAttempt(progress, started.value);
  await ('error' in outcome ? controls.change(started, failedWith(outcome.error)) : controls.remove(tick));
  return true;
}

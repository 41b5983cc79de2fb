import { optionError } from '../core/options/index.js';
import { readScheduledAt } from '../jobs/job-options.js';
import { dispatched, firedInTest, JobRunner } from '../jobs/job-runner.js';
import { isDispatcher } from '../jobs/nest/dispatch-jobs.decorator.js';
import { Job } from '../jobs/nest/job.js';
import { callForTick, tickOwner } from '../jobs/nest/scheduler.js';
import { tickAt } from '../jobs/timetable/tick.js';
import { runtimeRefOf } from '../nest/runtime-ref.js';
import { show } from '../utils/show.js';

const CALL_SITE = 'fireTick()';

/**
 * Runs one tick of a job, or of a method with `@DispatchJobs()`, as the scheduler would at `scheduledAt`. Retries
 * follow without their delay, and missed ticks are not caught up on.
 *
 * A tick runs once in a store, and those of a durable job only in order. To repeat one or go back, reset the store.
 *
 * @param instance a provider of an application, or a result of `withTestLocks()`
 * @returns the method's result, or `undefined` if the tick was skipped
 * @throws the error of the last attempt
 */
export async function fireTick<Name extends string, T extends Record<Name, () => unknown>>(
  instance: T,
  method: Name,
  scheduledAt: Date | number,
): Promise<Awaited<ReturnType<T[Name]>> | undefined> {
  const tick = tickAt(readScheduledAt(scheduledAt, CALL_SITE));
  const jobs = Job.allOf(instance, method);
  const job = tickOwner(jobs);
  const call = () => instance[method]();
  const fire = async (): Promise<unknown> => {
    if (isDispatcher(instance, method)) return dispatched.run({ tick }, call);
    if (job === undefined) {
      const problem = 'has neither @OnOneInstance() nor @WithoutOverlapping() nor @DispatchJobs()';
      throw optionError(CALL_SITE, `the method ${show(method)} ${problem}`);
    }
    const ref = runtimeRefOf(instance, CALL_SITE);
    const runner = JobRunner.of(ref.current ?? (await ref.started(CALL_SITE)));
    return runner.fire(job.settingsFor(instance), tick, (run) => callForTick(jobs, run, call));
  };
  return (await firedInTest.run(tick, fire)) as Awaited<ReturnType<T[Name]>> | undefined;
}

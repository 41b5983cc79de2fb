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
 * Runs one tick of a job as the scheduler would at that time, whatever the time is now. The tick is claimed, so it runs
 * once among the objects that share a store, and the method finds it in `currentTick()`. Retries follow without their
 * delay, and missed ticks are not caught up on. The same holds for each `runJob()` that the method calls, as with
 * `@DispatchJobs()`.
 *
 * The ticks of a durable job run only in order, so a test of an earlier tick needs a new store, or a reset.
 *
 * @param instance a provider of an application, or a result of `withTestLocks()`
 * @returns the method's result, or `undefined` if the tick was skipped
 * @throws the error of the last attempt
 * @throws LockOptionsError if the method has no job decorator
 * @example
 * ```ts
 * await fireTick(app.get(Settlement), 'settle', new Date('2030-01-01T03:00:00Z'));
 * ```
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

import { optionError } from '../../core/options/index.js';
import { BodyProbe } from '../../nest/decorators/body-probe.js';
import { isConnectable, keepEmitted } from '../../nest/decorators/emit-result.js';
import { requireAwaitingCaller } from '../../nest/discovery/unawaited-methods.js';
import {
  decoratedMethod,
  refuseBareUse,
  replaceMethod,
  returnShape,
  streamShapeOf,
  type Method,
} from '../../nest/method-decorator.js';
import { injectRuntimeRef, runtimeRefOf } from '../../nest/runtime-ref.js';
import type { OnOneInstanceOptions, WithoutOverlappingOptions } from '../job-options.js';
import { JobRunner } from '../job-runner.js';
import { Job, type JobKind } from './job.js';
import { takeScheduledRun } from './scheduler.js';

/**
 * Starts each tick of a scheduled method on one instance: the first that claims it in the store. On the others, the
 * method is not called. `catchUp` runs the ticks that no instance has run, and `retries` those that have failed.
 *
 * - `@Cron()`: one run per scheduled time.
 * - `@Interval()`: at most one run per period, counted from the epoch.
 * - `@Timeout()`: at most one run within `maxDelay + maxClockSkew`.
 *
 * Only the scheduler's own call claims a tick. Every other call runs, on whichever instance makes it. The order of the
 * decorators does not matter. Without `catchUp`, `retries` or {@link WithoutOverlapping}, a run holds no lock and can
 * overlap another one.
 *
 * `fireOnTick()` and a `CronJob` that you create count as other calls. The decorator still applies if a subclass
 * overrides the method and schedules it. A shutdown does not wait for work that the method has not awaited. If the
 * module has `enabled: false`, every instance runs the job, without catch-up or retries.
 *
 * Every instance needs the same schedule. `@Cron(new Date(Date.now() + 60_000))` gives each its own time, so all of
 * them run it. To change a schedule at run time, call `setTime()` on the `CronJob` in every instance, and again after
 * each start. A schedule without a name appears in `SchedulerRegistry` and `@nestjs/observe` as `Class.method (1)`.
 *
 * With `catchUp` or `retries`, which `@Timeout()` does not support, the job is durable. Each run holds the lock
 * `<key>:durable-run`, which `locks.current()` returns, so that it can stop if the lock is lost. A tick that fires
 * meanwhile waits, with a warning, and expires only if it gets older than a `catchUp`. The progress stays in the
 * store until a year after the next tick. If the store loses it, the job starts afresh within a minute, without the
 * earlier ticks. If the store goes back to an older state, the running instances restore the progress. If they have
 * restarted too, the ticks since that state run again.
 *
 * Each instance leaves a tick to those that are more likely to stay. One that listens for HTTP requests claims it at
 * once. A worker or a script does so after 400 ms, or after 50 ms if it ran the previous tick, and an instance that has
 * not finished its start-up after 800 ms. A script therefore gets a tick if no server is up, or if its clock is 400 ms
 * ahead. If the other instances are workers, it can also get the ticks of an `@Interval()`, and of a job that they have
 * not run yet.
 *
 * The timer of an `@Interval()` fires anywhere in its period, so a process without HTTP waits for the period's end if a
 * server has asked for the previous one. It also leaves the missed ticks and retries of a durable job to the servers
 * that had it, even while none is up. That lasts for `maxDelay` after its start, or half of `catchUp` if that is less.
 *
 * @param options the options, or only the key
 * @throws LockOptionsError, LockKeyError when the class is defined or the application starts
 */
export function OnOneInstance(options: OnOneInstanceOptions | string | (() => string) = {}): MethodDecorator {
  return jobDecorator('onOneInstance', '@OnOneInstance()', options);
}

/**
 * An overload that makes a method without a promise a compile error: its lock would end before the work that it has
 * started. Unlike a constraint, it leaves the decorator a `MethodDecorator`, for `applyDecorators()`.
 */
type RequiresPromise = <M extends (...args: never[]) => unknown>(
  target: object,
  method: string | symbol,
  descriptor: TypedPropertyDescriptor<M>,
) => [ReturnType<M>] extends [PromiseLike<unknown>]
  ? undefined
  : { error: 'a run ends when its promise settles: declare the method async, and await its work' };

/**
 * Allows one run of a job at a time, across all instances. A call during a run resolves to `undefined`, emits
 * `jobSkipped` and logs a warning. A run holds the lock of the job's key, which is `locks.current()` in the method.
 * It ends when the method's promise settles, so a method that returns none is a compile error.
 *
 * It also works without {@link OnOneInstance}, with or without a schedule. A short job can then run on several
 * instances in one tick, one after the other. Alone, or in a direct call, it fails at once if the store is unavailable.
 *
 * @param options the options, or only the key. Beside {@link OnOneInstance}, one of the two has the key
 * @throws LockOptionsError, LockKeyError when the class is defined or the application starts
 */
export function WithoutOverlapping(
  options: WithoutOverlappingOptions | string | (() => string) = {},
): RequiresPromise & MethodDecorator {
  return jobDecorator('withoutOverlapping', '@WithoutOverlapping()', options) as RequiresPromise & MethodDecorator;
}

function jobDecorator(kind: JobKind, use: string, given: unknown): MethodDecorator {
  refuseBareUse(use, given);
  return (target, name, descriptor) => {
    const method = decoratedMethod(use, target, name, descriptor);
    const declared = Job.declaredBy(target, name);
    const job = declared ?? new Job(`${target.constructor.name}.${String(name)}`);
    const callSite = `${use} on ${job.name}`;
    job.configure(kind, given, callSite);
    if (kind === 'withoutOverlapping') requireAwaitingCaller(target, name, callSite);
    // The other job decorator has already wrapped the method.
    if (declared !== undefined) return;
    if (returnShape(target, name, method, callSite) !== 'promise') throw streamError(callSite);
    const probe = BodyProbe.for(target, name);
    const body = probe.passingOnTo(method);
    const wrapped: Method = async function (...args) {
      probe.withhold();
      const scheduled = takeScheduledRun(job);
      const ref = runtimeRefOf(this, callSite);
      const jobs = JobRunner.of(ref.current ?? (await ref.started(callSite)));
      return jobs.run(job.settingsFor(this), scheduled, async () => {
        const result = keepEmitted(await body.apply(this, args));
        if (streamShapeOf(result) !== undefined && !isConnectable(result as object)) throw streamError(callSite);
        return result;
      });
    };
    replaceMethod(target, name, descriptor, wrapped);
    job.markOn(target, name, wrapped);
    injectRuntimeRef(target);
  };
}

function streamError(callSite: string): Error {
  return optionError(
    callSite,
    'the method returns a stream, which would run after the job has ended. Declare the method async, without a stream as its return type, ' +
      'and await the stream in it, with lastValueFrom() or for await',
  );
}

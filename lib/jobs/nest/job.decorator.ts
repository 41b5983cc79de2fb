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
 * Starts each tick of a scheduled method on the first instance that claims it.
 *
 * - `@Cron()`: one run per scheduled time.
 * - `@Interval()`: at most one run per period, counted from the epoch.
 * - `@Timeout()`: at most one run within `maxDelay + maxClockSkew`.
 *
 * Only the scheduler claims ticks. Any other call, including `fireOnTick()`, runs on the instance that makes it. Runs
 * can overlap, unless the job has {@link WithoutOverlapping} or is durable (`catchUp` or `retries`). A durable run
 * holds the lock `<key>:durable-run`, which `locks.current()` returns.
 *
 * Decorator order does not matter, and overriding methods inherit this decorator. An unnamed schedule is registered as
 * `Class.method (1)`.
 *
 * @param options the options, or only the key
 * @throws LockOptionsError, LockKeyError when the class is defined or the application starts
 */
export function OnOneInstance(options: OnOneInstanceOptions | string | (() => string) = {}): MethodDecorator {
  return jobDecorator('onOneInstance', '@OnOneInstance()', options);
}

/**
 * An overload that makes a method without a promise a compile error, because its lock would end before its work. Unlike
 * a constraint, it keeps `applyDecorators()` working.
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
 * `jobSkipped` and logs a warning. A run holds the lock of the job's key until the method's promise settles.
 *
 * Without {@link OnOneInstance}, a short job can run on several instances in one tick, one after the other. Alone, or
 * in a direct call, it fails at once if the store is unavailable.
 *
 * @param options the options, or only the key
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

import { Job, readJobOptions, type JobKind, type JobOptions } from '../../core/job.js';
import { optionError } from '../../core/options/index.js';
import { BodyProbe } from '../decorators/body-probe.js';
import { decoratedMethod, refuseBareUse } from '../decorators/check-use.js';
import { injectService, keepIdentity } from '../decorators/distributed-lock.decorator.js';
import { runtimeOf, type Method } from '../decorators/locked-method.js';

/**
 * Runs a job on one instance of the application: the first whose tick comes takes the job and keeps it while it lives. On all others the
 * call is skipped and resolves to `undefined`. After a clean shutdown another instance takes over at its next tick, after a crash when `ttl` is
 * over. Inside, `locks.current()` is the job's lease, with its signal and its fencing token.
 *
 * For `@Cron()`, `@Interval()` and `@Timeout()`, above or below them, and for any other method. It does not keep a run from overlapping the
 * one before: add {@link WithoutOverlapping}.
 *
 * @param options a text alone is the key
 * @throws LockOptionsError, LockKeyError when the class is defined
 */
export function OnOneInstance(options: JobOptions | string = {}): MethodDecorator {
  return jobDecorator('onOneInstance', '@OnOneInstance()', options);
}

/**
 * Runs a job one at a time, on whichever instance: a call that comes during a run is skipped and resolves to `undefined`. What must not run
 * beside the job takes the same lock: `locks.withLock(key, …)`. Inside, `locks.current()` is the run's lock.
 *
 * @param options a text alone is the key
 * @throws LockOptionsError, LockKeyError when the class is defined
 */
export function WithoutOverlapping(options: JobOptions | string = {}): MethodDecorator {
  return jobDecorator('withoutOverlapping', '@WithoutOverlapping()', options);
}

function jobDecorator(kind: JobKind, use: string, given: unknown): MethodDecorator {
  refuseBareUse(use, given);
  return (target, name, descriptor) => {
    const method = decoratedMethod(use, target, name, descriptor);
    const job = Job.of(method) ?? new Job(`${target.constructor.name}.${String(name)}`);
    const place = `${use} on ${job.name}`;
    const options = readJobOptions(given, place);
    if (job[kind] !== undefined) throw optionError(place, 'the method has this decorator twice');
    const other = job.onOneInstance ?? job.withoutOverlapping;
    for (const name of ['key', 'store'] as const) {
      const [here, there] = [options[name], other?.[name]];
      if (here !== undefined && there !== undefined && here !== there) {
        throw optionError(place, `its ${name} is "${here}", but the other decorator of the method says "${there}"`);
      }
    }
    job[kind] = options;
    // The other decorator has wrapped the method already.
    if (Job.of(method) !== undefined) return;
    const body = BodyProbe.attach(method);
    const wrapped: Method = async function (...args) {
      return runtimeOf(this, place).jobs.run(job, () => body.apply(this, args));
    };
    (descriptor as PropertyDescriptor).value = keepIdentity(wrapped, method);
    job.markOn(wrapped);
    injectService(target);
  };
}

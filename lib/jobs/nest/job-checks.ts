// The start-up checks of an application's jobs.
import { LockOptionsError } from '../../core/errors/index.js';
import { optionError } from '../../core/options/index.js';
import { runtimeRefOf } from '../../nest/runtime-ref.js';
import { isDevelopment } from '../../utils/environment.js';
import type { JobInstance } from './job-instances.js';
import { COMMON_LOCK_ADVICE } from './job.js';
import { isRepeated, isScheduled } from './schedule-internals.js';
import type { ScheduledMethod } from './scheduler.js';

/** Refuses a job that every instance would run. */
export function checkTicks(
  { job, instance, name, method, isStatic, hasClaims, hasTicks }: JobInstance,
  hasScheduler: boolean,
  schedule: ScheduledMethod['schedule'] | undefined,
): void {
  if (!hasClaims) return;
  const callSite = `@OnOneInstance() on ${job.name}`;
  if (!hasTicks) {
    // An override or a mock may turn the schedule off.
    if (!job.isMethod(method)) return;
    throw optionError(
      callSite,
      'the method has no @Cron(), @Interval() or @Timeout(), so there is no tick to claim, and every instance would run each call. ' +
        'Move the decorator to the scheduled method, or use LockService.runJob() with the scheduled time. To turn a job off, leave out both decorators, or pass disabled: true to @Cron()',
    );
  }
  // The scheduler itself warns that it ignores a request-scoped provider.
  if (!isStatic || !hasScheduler) return;
  // A test may have replaced the method on the instance, and its schedule with it.
  if (!isScheduled(Reflect.get(instance as object, name) as object)) return;
  runtimeRefOf(instance, callSite);
  if (schedule?.type === 'timeout' && job.durable !== undefined) {
    throw optionError(
      callSite,
      'catchUp and retries need a scheduled time that all instances share, which @Timeout() does not have. Remove them, or use @Cron()',
    );
  }
  if (schedule !== undefined) return;
  throw optionError(
    callSite,
    'the calls of this version of @nestjs/schedule cannot be identified, so every instance would run the job. ' +
      'Use a tested version (4 to 12)',
  );
}

export function checkDispatcher(method: object, label: string, isJob: boolean): void {
  if (!isJob && isRepeated(method)) return;
  throw optionError(
    `@DispatchJobs() on ${label}`,
    isJob
      ? 'the method also has @OnOneInstance() or @WithoutOverlapping(), but must run on every instance. Remove that, and pass its options to runJob()'
      : 'the method has no @Cron() or @Interval(), so there is no tick for its calls of runJob(). Move the decorator to the scheduled method',
  );
}

export function checkZone({ label, job, schedule }: ScheduledMethod): void {
  if (isDevelopment() || (job !== undefined && job.onOneInstance === undefined)) return;
  const zone = schedule.implicitZone;
  if (zone === undefined) return;
  throw optionError(
    `@Cron() on ${label}`,
    `it has no timeZone, and this host is not on UTC but on ${zone}, so an instance in another zone would run the job a second time. ` +
      `To keep its times on this host, add { timeZone: '${zone}' }. If other hosts are in another zone, choose one for all`,
  );
}

/** Refuses jobs that share a key by accident. `keys` has the key of each of `jobs`. */
export function checkKeys(
  jobs: readonly JobInstance[],
  keys: readonly (string | undefined)[],
  elections: readonly string[],
): void {
  for (const [index, one] of jobs.entries()) {
    const key = keys[index];
    // The `<this.…>` values of a request-scoped provider are unknown at start-up.
    if (key === undefined) continue;
    const other = jobs.find((each, position) => position > index && keys[position] === key && !mayShare(one, each));
    if (other?.label === one.label && other.job === one.job) {
      throw new LockOptionsError(
        `${one.label} is provided twice, by ${one.module} and ${other.module}, with the job key "${key}", so one instance would be skipped. ` +
          "Provide the class once, or add the property that distinguishes its instances to the key, as in 'sync:<this.region>'.",
      );
    }
    const rival = elections.includes(key) ? `@LeaderElection("${key}")` : other?.label;
    if (rival === undefined) continue;
    // With separate keys alone, jobs that were meant to exclude each other would overlap.
    const exclusion = other === undefined ? '' : ` ${COMMON_LOCK_ADVICE}.`;
    const fix =
      other?.job === one.job
        ? "They inherit one decorator, so add a property that distinguishes the classes to its key, as in 'sync:<this.region>'"
        : "Give the newer one its own key, and keep any placeholders, as in 'export:<this.region>' instead of 'sync:<this.region>'";
    throw new LockOptionsError(
      `${one.label} and ${rival} both use the key "${key}", so one would be skipped. ${fix}.${exclusion}`,
    );
  }
}

/** Jobs may share a key to exclude each other, unless they would compete for ticks. */
function mayShare(one: JobInstance, other: JobInstance): boolean {
  const shareTicks = one.job === other.job && one.hasTicks && other.hasTicks;
  const shareClaims = one.hasClaims && other.hasClaims;
  return !shareTicks && !shareClaims;
}

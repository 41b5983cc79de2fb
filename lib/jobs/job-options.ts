import { checkKey, checkText, declaredName, NameTemplate } from '../core/keys/index.js';
import { optionError, readOptions, rules, type Duration, type RulesFor, type Values } from '../core/options/index.js';
import { section } from '../utils/pages.js';
import type { JobSettings } from './claims/job-settings.js';
import type { CronJobLike } from './timetable/cron-internals.js';
import { cronTick, cronTimetable, tickAt, type Tick, type Timetable } from './timetable/tick.js';

/** Options common to both job decorators. On a method that has both, they can be set on either one. */
export interface JobOptions {
  /**
   * The job's key, which one of its decorators must set. If a class is provided several times, distinguish its
   * instances with a property, as in `'sync:<this.region>'`. An arrow function, which is called once, returns a key
   * whose text only looks like the placeholder of another tool.
   *
   * A property must have its final value after `onModuleInit()`. Ticks are claimed under the key as it is spelled, so
   * every instance needs the same spelling, even of a UUID.
   *
   * Two jobs with `@OnOneInstance()` cannot share a key, so the start-up also fails if two classes inherit one. Jobs
   * that have only `@WithoutOverlapping()` can, and then never run at the same time. A second application on the store
   * needs other keys, or its own prefix or table.
   */
  readonly key?: string | (() => string);
  /** The name of the store, if the module has several. */
  readonly store?: string;
}

/** Options for `@OnOneInstance()`. */
export interface OnOneInstanceOptions extends JobOptions {
  /**
   * The maximum clock skew between instances at which a tick still starts only once. Default: `'1m'`.
   *
   * A claim stays in the store for `maxDelay + maxClockSkew`, so that the slowest instance finds it, and for an
   * `@Interval()` one period longer. The module's `ttl` and `wait` do not affect it.
   */
  readonly maxClockSkew?: Duration;
  /**
   * How long after its scheduled time a tick may still start, after a pause or a store outage. At least 1 s. Default:
   * `'1m'`.
   *
   * Without `catchUp`, an instance that wakes up from a pause runs only the most recent tick. During an outage, the
   * instances retry each tick for this long, and then log a `LockUnavailableError`. A frequent job can therefore start
   * several ticks at once, in any order, of which `@WithoutOverlapping()` may skip some.
   */
  readonly maxDelay?: Duration;
  /**
   * How old a tick that no instance has run may be, and still run. Such ticks run one at a time, oldest first, as soon
   * as an instance is up. At least 1 s. Default: a missed tick does not run.
   *
   * Ticks count from when an instance first has the option, including those that pass while the job is stopped or
   * `disabled`. To drop the ticks of such a pause, give the job a new key.
   *
   * A rolling deploy can add or remove this option and `retries`: no tick runs twice, and one that an old instance runs
   * is not retried. The exception is a tick that 0.1.0 runs while no newer instance is up, as after a rollback, which
   * is run again. To rule that out, upgrade first, and add `catchUp` in a later deploy.
   */
  readonly catchUp?: Duration;
  /**
   * How many more times a tick runs, on any instance, if it throws or its process dies. Work that the failed run has
   * done is then done again, so make it idempotent by `currentTick().scheduledAt`. Default: 0.
   *
   * A tick whose success has reached the store never runs again, unless the store loses that write.
   */
  readonly retries?: number;
  /** The time between a failure and its retry. Default: `'10s'`. */
  readonly retryDelay?: Duration;
}

/** Options for `@WithoutOverlapping()`. */
export interface WithoutOverlappingOptions extends JobOptions {
  /** The lease time: how long a run blocks other runs after its process crashes. Default: the module's `ttl`. */
  readonly ttl?: Duration;
  /** How long a run may block other runs. After that its `lock.signal` aborts. Default: no limit. */
  readonly maxHold?: Duration;
}

/** The options of `LockService.runJob()`. */
export interface RunJobOptions extends Omit<OnOneInstanceOptions, 'key'>, Omit<WithoutOverlappingOptions, 'key'> {
  /**
   * The `CronJob` that has just fired, or the scheduled time. It must be the same on every instance, so never pass the
   * current time. `catchUp` needs the `CronJob`. With `catchUp` or `retries`, that need not have fired yet: the call
   * then runs what earlier ticks have left.
   *
   * The tick is the latest scheduled time of the `CronJob`, so a loop over many keys must end before it fires again.
   * `cron` blocks the event loop for some milliseconds whenever a `CronJob` fires, so let thousands of keys with one
   * schedule share one job. The option `cronJobs: false` of `ScheduleModule` does not stop a `CronJob` that you create.
   *
   * A missed tick, and a retry that a shutdown has left, wait for the next call with that key. Make the same call once
   * the application is ready too, as after `app.listen()`. The call does not wait for the start-up, because a hook may
   * be awaiting it.
   */
  readonly tick: CronJobLike | Date;
  /**
   * Whether to skip the tick while an earlier run is in progress. Required for `ttl` and `maxHold`. Default: `false`.
   */
  readonly withoutOverlapping?: boolean;
  /** The name of the job in metrics, such as `'report:<tenant>'`. */
  readonly template?: string;
}

export const JOB_RULES = { key: rules.optional(checkJobKey), store: rules.optional(rules.storeName) };
export const CLAIM_RULES = {
  maxClockSkew: rules.durationOr('1m', 0),
  maxDelay: rules.durationOr('1m', 1_000),
  catchUp: rules.optional(rules.duration({ min: 1_000 })),
  retries: rules.optional(rules.limit),
  retryDelay: rules.optional(rules.duration({ min: 0 })),
};
const DEFAULT_RETRY_DELAY_MS = 10_000;
export const LOCK_RULES = {
  ttl: rules.optional(rules.duration({ min: 10 })),
  maxHold: rules.optional(rules.duration({ min: 1, infinite: true })),
};
/** The lock validates it, before the tick is claimed. */
const LOCK_DURATION = rules.must<Duration | undefined>('a duration', () => undefined);
const RUN_JOB_RULES = {
  ...CLAIM_RULES,
  ttl: LOCK_DURATION,
  maxHold: LOCK_DURATION,
  tick: rules.check<Date | CronJobLike>('a CronJob, or the scheduled time as a valid Date', (each) =>
    rules.hasMethod(each, 'getTime') ? !Number.isNaN(Number(each)) : rules.hasMethod(each, 'lastDate'),
  ),
  store: JOB_RULES.store,
  withoutOverlapping: rules.withDefault(false, rules.bool),
  template: rules.optional(rules.text("a string such as 'report:<tenant>'", /./s)),
} satisfies RulesFor<RunJobOptions>;

/**
 * Validates the arguments of `LockService.runJob()`.
 *
 * @throws LockKeyError, LockOptionsError for invalid input
 */
export function readJobCall(
  givenKey: string,
  given: unknown,
): { job: JobSettings; tick: Tick | undefined; timetable?: Timetable } {
  const callSite = 'runJob()';
  const key = checkKey(givenKey, callSite);
  const options = readOptions({ callSite, example: '{ tick: cronJob }', isCall: true }, RUN_JOB_RULES, given);
  const { tick, store, template, ttl, maxHold } = options;
  if (!options.withoutOverlapping && (ttl ?? maxHold) !== undefined) {
    throw optionError(
      callSite,
      'ttl and maxHold apply to the lock of a run. Set withoutOverlapping: true, or remove them',
    );
  }
  const withoutOverlapping = options.withoutOverlapping ? options : undefined;
  const durable = durableOf(options, callSite);
  const job = { name: callSite, key, store, template, onOneInstance: options, durable, withoutOverlapping };
  if ('getTime' in tick) {
    if (options.catchUp === undefined) return { job, tick: tickAt(tick.getTime()) };
    throw optionError(callSite, 'catchUp needs the schedule, to find the missed ticks. Pass the CronJob as the tick');
  }
  const firedAt = tick.lastDate();
  if (!firedAt && durable === undefined)
    throw optionError(callSite, 'tick is a CronJob that has not fired yet. Call runJob() from its callback');
  return { job, tick: firedAt ? cronTick(tick, firedAt) : undefined, timetable: cronTimetable(tick) };
}

export function durableOf(options: Values<typeof CLAIM_RULES>, callSite: string): JobSettings['durable'] {
  const { catchUp, retries = 0, retryDelay = DEFAULT_RETRY_DELAY_MS } = options;
  if (options.retryDelay !== undefined && options.retries === undefined)
    throw optionError(callSite, 'retryDelay is set, but a failed run is not repeated without retries. Set retries too');
  return catchUp === undefined && retries === 0 ? undefined : { catchUp, retries, retryDelay };
}

function checkJobKey(value: unknown, name: string, callSite: string): string {
  const advise = (path: string) =>
    `For a property of the instance, write <this.${path.replace(/^this\./, '') || 'name'}>.`;
  const key = checkText(declaredName(value, callSite, advise), `${callSite}: ${name}`);
  if (!NameTemplate.dependsOnCall(key)) return key;
  throw optionError(
    callSite,
    `the key is "${key}", but a job's key can have only <this.…> placeholders. Call LockService.runJob() for all values at once instead, ` +
      'with the scheduled time as its tick, and with withoutOverlapping: true in place of @WithoutOverlapping(). ' +
      `See ${section('Jobs named at run time', 'reference/jobs.md')}`,
  );
}

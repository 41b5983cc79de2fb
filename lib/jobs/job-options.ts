import { detailOf } from '../core/errors/index.js';
import { checkKey, checkText, declaredName, NameTemplate } from '../core/keys/index.js';
import {
  optionError,
  parseDuration,
  readOptions,
  rules,
  type Duration,
  type Rule,
  type RulesFor,
  type Values,
} from '../core/options/index.js';
import { section } from '../utils/pages.js';
import type { DurableSettings, JobSettings } from './claims/job-settings.js';
import type { CronJobLike } from './timetable/cron-internals.js';
import { cronTick, cronTimetable, tickAt, type Due } from './timetable/tick.js';

/** The options of both job decorators. On a method that has both, set them on either one. */
export interface JobOptions {
  /**
   * The job's key, which one of its decorators must set. Every instance needs the same spelling, even of a UUID. A
   * second application on the store needs other keys, or its own prefix or table.
   *
   * If a class is provided several times, distinguish its instances with a property that is final after
   * `onModuleInit()`, as in `'sync:<this.region>'`. If the key's text only looks like a placeholder, return it from an
   * arrow function, which is called once.
   *
   * Jobs that have only `@WithoutOverlapping()` can share a key, and then never run at the same time.
   */
  readonly key?: string | (() => string);
  /** The name of the store, if the module has several. */
  readonly store?: string;
}

/** Options for `@OnOneInstance()`. */
export interface OnOneInstanceOptions extends JobOptions {
  /**
   * The maximum clock skew between instances at which a tick still starts only once. A claim lasts for `maxDelay +
   * maxClockSkew`, and for an `@Interval()` one period longer. Default: `'1m'`.
   */
  readonly maxClockSkew?: Duration;
  /**
   * How late a tick may still start. At least 1 s. Default: `'1m'`. Without `catchUp`, an instance that was frozen runs
   * only the latest tick. After an outage, a frequent job can start several ticks at once, in any order.
   *
   * HTTP servers claim a tick at once. Workers and scripts wait 400 ms, or 50 ms if they ran the previous tick, and
   * starting instances 800 ms. If a server asked for an `@Interval()`'s previous period, the others wait until this
   * period ends. A new process without HTTP also leaves a durable job's backlog to the servers that had it, for
   * `maxDelay`, or half of `catchUp` if that is less.
   */
  readonly maxDelay?: Duration;
  /**
   * How old a missed tick may be, and still run. Such ticks run one at a time, oldest first, including those that
   * passed while the job was paused, stopped or `disabled`. At least 1 s. Default: a missed tick does not run.
   *
   * A rolling deploy can add or remove this option and `retries`: no tick runs twice, and one that an old instance runs
   * is not retried.
   */
  readonly catchUp?: Duration;
  /** Whether only the latest of several waiting ticks runs. It needs `catchUp`. Default: `false`. */
  readonly coalesce?: boolean;
  /**
   * How many more times a tick runs, on any instance, if it throws or its process dies. A retry repeats the work of the
   * failed run, so make that idempotent with `currentTick().scheduledAt`. Default: 0.
   *
   * A tick whose success has reached the store never runs again, unless the store loses that write.
   */
  readonly retries?: number;
  /**
   * The time between a failure and its retry. Default: `'10s'`.
   *
   * A function receives the failed attempt, from 1, and its error, which after a crash is a `LockLostError`. It returns
   * the time, where any number counts as milliseconds, or `false` to end the retries.
   */
  readonly retryDelay?: Duration | ((attempt: number, error: unknown) => Duration | false);
}

/** Options for `@WithoutOverlapping()`. */
export interface WithoutOverlappingOptions extends JobOptions {
  /** How long a run blocks other runs after its process crashes. Default: the module's `ttl`. */
  readonly ttl?: Duration;
  /** How long a run may block other runs. After that its `lock.signal` aborts. Default: no limit. */
  readonly maxHold?: Duration;
}

/** The options of `LockService.runJob()`. */
export interface RunJobOptions extends Omit<OnOneInstanceOptions, 'key'>, Omit<WithoutOverlappingOptions, 'key'> {
  /**
   * The `CronJob` that has just fired, or the scheduled time. It must be the same on every instance, so never pass the
   * current time. Default: the tick of the calling `@DispatchJobs()` method.
   *
   * `catchUp` needs a schedule, which a `Date` does not have. Give a `CronJob` a `timeZone`, which cannot be checked
   * here. If it has not fired yet, a durable job runs only what earlier ticks have left. Each firing blocks the event
   * loop for some milliseconds, so let thousands of keys share one `CronJob`.
   */
  readonly tick?: CronJobLike | Date;
  /** Whether to skip the tick during an earlier run. Required for `ttl` and `maxHold`. Default: `false`. */
  readonly withoutOverlapping?: boolean;
  /** The name of the job in metrics, such as `'report:<tenant>'`. */
  readonly template?: string;
}

export const JOB_RULES = { key: rules.optional(checkJobKey), store: rules.optional(rules.storeName) };
type RetryDelay = Extract<OnOneInstanceOptions['retryDelay'], (...args: never[]) => unknown>;
const readDelay = rules.lifetime({ min: 0 });
const readRetryDelay: Rule<number | RetryDelay> = (value, name, callSite) =>
  typeof value === 'function' ? (value as RetryDelay) : readDelay(value, name, callSite);
export const CLAIM_RULES = {
  maxClockSkew: rules.withDefault('1m', rules.lifetime({ min: 0 })),
  maxDelay: rules.withDefault('1m', rules.lifetime({ min: 1_000 })),
  catchUp: rules.optional(rules.lifetime({ min: 1_000 })),
  coalesce: rules.withDefault(false, rules.bool),
  retries: rules.optional(rules.limit),
  retryDelay: rules.optional(readRetryDelay),
};
const DEFAULT_RETRY_DELAY_MS = 10_000;
export const LOCK_RULES = {
  ttl: rules.optional(rules.lifetime({ min: 10 })),
  maxHold: rules.optional(rules.lifetime({ min: 1, infinite: true })),
};
/** The lock validates it, before the tick is claimed. */
const LOCK_DURATION = rules.must<Duration | undefined>('a duration', () => undefined);
const RUN_JOB_RULES = {
  ...CLAIM_RULES,
  ttl: LOCK_DURATION,
  maxHold: LOCK_DURATION,
  tick: rules.optional(
    rules.check<Date | CronJobLike>('a CronJob, or the scheduled time as a valid Date', (each) =>
      rules.hasMethod(each, 'getTime') ? !Number.isNaN(Number(each)) : rules.hasMethod(each, 'lastDate'),
    ),
  ),
  store: JOB_RULES.store,
  withoutOverlapping: rules.withDefault(false, rules.bool),
  template: rules.optional(rules.text("a string such as 'report:<tenant>'", /./s)),
} satisfies RulesFor<RunJobOptions>;

export function readJobCall(givenKey: string, given: unknown): { job: JobSettings; tick: RunJobOptions['tick'] } {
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
  if (options.catchUp === undefined || tick === undefined || !('getTime' in tick)) return { job, tick };
  throw optionError(
    callSite,
    'catchUp needs the schedule, to find the missed ticks. Pass the CronJob as the tick, or use @DispatchJobs()',
  );
}

export function dueOf(job: JobSettings, tick: CronJobLike | Date): Due {
  if ('getTime' in tick) return { tick: tickAt(tick.getTime()) };
  const firedAt = tick.lastDate();
  if (!firedAt && job.durable === undefined)
    throw optionError(job.name, 'tick is a CronJob that has not fired yet. Call runJob() from its callback');
  return { tick: firedAt ? cronTick(tick, firedAt) : undefined, timetable: cronTimetable(tick) };
}

const readTime = rules.check<Date | number>(
  'a valid Date, or milliseconds since the epoch',
  (value) =>
    (typeof value === 'number' || rules.hasMethod(value, 'getTime')) && !Number.isNaN(+new Date(Number(value))),
);

export function readScheduledAt(value: unknown, callSite: string): number {
  return Number(readTime(value, 'scheduledAt', callSite));
}

export function durableOf(options: Values<typeof CLAIM_RULES>, callSite: string): DurableSettings | undefined {
  const { catchUp, coalesce, retries = 0, retryDelay: delay = DEFAULT_RETRY_DELAY_MS } = options;
  if (options.retryDelay !== undefined && options.retries === undefined)
    throw optionError(callSite, 'retryDelay is set, but a failed run is not repeated without retries. Set retries too');
  if (coalesce && catchUp === undefined)
    throw optionError(callSite, 'coalesce is set, but a missed tick does not run without catchUp. Set catchUp too');
  if (catchUp === undefined && retries === 0) return undefined;
  return typeof delay === 'number'
    ? { catchUp, coalesce, retries, retryDelay: () => delay, maxRetryDelay: delay }
    : { catchUp, coalesce, retries, retryDelay: checkedDelay(delay, callSite), maxRetryDelay: Infinity };
}

/** A fault in the function must not cost a tick its retries. */
function checkedDelay(delayOf: RetryDelay, callSite: string): DurableSettings['retryDelay'] {
  return (attempt, error, report) => {
    try {
      const delay = delayOf(attempt, error);
      // Any number counts as milliseconds, because an error would reach no caller.
      return delay !== false && parseDuration(delay, { min: 0 }, 'retryDelay', callSite);
    } catch (cause) {
      const problem = 'the function retryDelay must return a duration or false, so this retry follows in 10 s';
      report(optionError(callSite, `${problem} (${detailOf(cause).replace(`${callSite}: `, '')})`, cause));
      return DEFAULT_RETRY_DELAY_MS;
    }
  };
}

function checkJobKey(value: unknown, name: string, callSite: string): string {
  const advise = (path: string) =>
    `For a property of the instance, write <this.${path.replace(/^this\./, '') || 'name'}>.`;
  const key = checkText(declaredName(value, callSite, advise), `${callSite}: ${name}`);
  if (!NameTemplate.dependsOnCall(key)) return key;
  throw optionError(
    callSite,
    `the key is "${key}", but a job's key can have only <this.…> placeholders. Call LockService.runJob() for all values at once instead, ` +
      'from a method with @DispatchJobs(), and with withoutOverlapping: true in place of @WithoutOverlapping(). ' +
      `See ${section('Jobs named at run time', 'reference/jobs.md')}`,
  );
}

import 'reflect-metadata';
import { checkText } from './keys/index.js';
import { optionError, readOptions, rules, type Duration, type RulesFor } from './options/index.js';

/** What `@OnOneInstance()` and `@WithoutOverlapping()` take. A method that has both shares them: set each on either. */
export interface JobOptions {
  /**
   * The job's key. Default: `Class.method`. Name it where a job must not run
   * twice: a renamed class or a minifier changes the default, and instances of two versions then run the job once each.
   */
  readonly key?: string;
  /** How long the job stays with an instance that has died: see `ttl` of the module, which is the default. */
  readonly ttl?: Duration;
  /** The name of the store, where the module has several. */
  readonly store?: string;
}

export type JobKind = 'onOneInstance' | 'withoutOverlapping';

const JOB = Symbol.for('nestjs-distributed-lock:job');

const RULES = {
  key: rules.optional(checkJobKey),
  ttl: rules.optional(rules.duration({ min: 10 })),
  store: rules.optional(rules.storeName),
} satisfies RulesFor<JobOptions>;

/** @throws LockOptionsError, LockKeyError that name the option, its value and what is allowed */
export function readJobOptions(given: unknown, place: string): JobOptions {
  const options = typeof given === 'string' ? { key: given } : given;
  return readOptions({ place, example: "{ key: 'nightly-export', ttl: '30s' }" }, RULES, options);
}

/** One text for all calls: a job has no arguments that could tell one from another. */
function checkJobKey(value: unknown, name: string, place: string): string {
  const key = checkText(value, `${place}: ${name}`);
  if (!/<[^<>]+>/.test(key)) return key;
  throw optionError(
    place,
    `the key is "${key}", but a job's key is no template. For a lock of each argument take @DistributedLock("${key}", { wait: 0, onContended: 'skip' })`,
  );
}

/** One decorated method. Both decorators of a method describe the same job, whatever is between them. */
export class Job {
  onOneInstance: JobOptions | undefined;
  withoutOverlapping: JobOptions | undefined;

  /** @param name `Class.method` */
  constructor(readonly name: string) {}

  /** The job that a method is, if it is one. */
  static of(method: object): Job | undefined {
    return Reflect.getOwnMetadata(JOB, method) as Job | undefined;
  }

  markOn(method: object): void {
    Reflect.defineMetadata(JOB, this, method);
  }

  /** The key that was given, if one was. */
  get givenKey(): string | undefined {
    return this.onOneInstance?.key ?? this.withoutOverlapping?.key;
  }

  /** What a lock of the job is taken with. */
  optionsOf(kind: JobKind): Pick<JobOptions, 'ttl' | 'store'> {
    const [own, other] =
      kind === 'onOneInstance' ? [this[kind], this.withoutOverlapping] : [this[kind], this.onOneInstance];
    return { ttl: own?.ttl ?? other?.ttl, store: own?.store ?? other?.store };
  }

  /** Of the lock that a run holds. */
  get key(): string {
    return this.givenKey ?? this.name;
  }

  /** Of the lease that the instance keeps which runs the job. */
  get leaseKey(): string {
    return `${this.key}:owner`;
  }
}

import 'reflect-metadata';
import { LockOptionsError } from '../../core/errors/index.js';
import { NameTemplate } from '../../core/keys/index.js';
import { optionError, readOptions, type Values } from '../../core/options/index.js';
import type { JobSettings } from '../claims/job-settings.js';
import { CLAIM_RULES, durableOf, JOB_RULES, LOCK_RULES, type WithoutOverlappingOptions } from '../job-options.js';

export type JobKind = 'onOneInstance' | 'withoutOverlapping';

const JOB = Symbol.for('nestjs-distributed-lock:job');

export const COMMON_LOCK_ADVICE =
  'To keep two jobs from running at the same time, remove the shared key from their job decorators, ' +
  "and add a common lock below those, such as @DistributedLock('ledger', { wait: '30m' })";

/** One decorated method. Both decorators of a method describe the same job, whatever is between them. */
export class Job {
  onOneInstance: JobSettings['onOneInstance'];
  durable: JobSettings['durable'];
  withoutOverlapping: JobSettings['withoutOverlapping'];
  private givenKey: NameTemplate | undefined;
  store: string | undefined;

  /** @param name `Class.method` */
  constructor(readonly name: string) {}

  static requireKeys(jobs: readonly Job[]): void {
    const missing = jobs.filter((job) => job.givenKey === undefined);
    if (missing.length > 0) throw missingKeyError(missing);
  }

  /** Returns the job of a method, followed by the jobs of the methods that it overrides. */
  static allOf(object: object | null, method: string | symbol): Job[] {
    if (object === null || !Reflect.hasMetadata(JOB, object, method)) return [];
    const job = Job.declaredBy(object, method);
    const inherited = Job.allOf(Reflect.getPrototypeOf(object), method);
    return job ? [job, ...inherited] : inherited;
  }

  /** Ignores base classes. */
  static declaredBy(prototype: object, method: string | symbol): Job | undefined {
    return Reflect.getOwnMetadata(JOB, prototype, method) as Job | undefined;
  }

  get key(): NameTemplate {
    if (this.givenKey === undefined) throw missingKeyError([this]);
    return this.givenKey;
  }

  get template(): string {
    return this.key.text;
  }

  settingsFor(instance: unknown): JobSettings {
    const { name, store, template, onOneInstance, durable, withoutOverlapping } = this;
    return { name, key: this.key.resolve(instance), store, template, onOneInstance, durable, withoutOverlapping };
  }

  /** Also marks the prototype, because another decorator may replace the function without copying its metadata. */
  markOn(prototype: object, method: string | symbol, wrapper: object): void {
    Reflect.defineMetadata(JOB, this, prototype, method);
    Reflect.defineMetadata(JOB, this, wrapper);
  }

  /** `false` for an override or a mock. */
  isMethod(method: object): boolean {
    return Reflect.getMetadata(JOB, method) === this;
  }

  /** Adds the options of one decorator, which must agree with those of the other. */
  configure(kind: JobKind, given: unknown, callSite: string): void {
    if (this[kind] !== undefined) throw optionError(callSite, 'the method has this decorator twice');
    const shape = { callSite, example: "{ key: 'nightly-export' }" };
    const options = typeof given === 'string' || typeof given === 'function' ? { key: given } : given;
    let common: Values<typeof JOB_RULES>;
    if (kind === 'onOneInstance') {
      const values = readOptions(shape, { ...JOB_RULES, ...CLAIM_RULES }, options);
      common = this.onOneInstance = values;
      this.durable = durableOf(values, callSite);
    } else {
      common = readOptions(shape, { ...JOB_RULES, ...LOCK_RULES }, options);
      this.withoutOverlapping = { ...(options as WithoutOverlappingOptions) };
    }
    const { key, store } = common;
    const agreed = (name: string, here: string | undefined, there: string | undefined, advice: string) => {
      if (here === undefined || there === undefined || here === there) return here ?? there;
      const problem = `its ${name} is "${here}", but the other decorator of the method says "${there}"`;
      throw optionError(callSite, `${problem}. ${advice}`);
    };
    agreed('key', key, this.givenKey?.text, `A job has one key. ${COMMON_LOCK_ADVICE}`);
    if (key !== undefined) this.givenKey = new NameTemplate(key, callSite);
    this.store = agreed('store', store, this.store, 'A job has one store');
  }
}

/** Advises the key that 0.1.0 derived, under which its running instances claim ticks and hold locks. */
function missingKeyError(jobs: readonly Job[]): LockOptionsError {
  const fixes = jobs.map((job) => `@${job.onOneInstance ? 'OnOneInstance' : 'WithoutOverlapping'}('${job.name}')`);
  return new LockOptionsError(
    'A job needs a key, or it could run twice in a deploy that renames its class or method. ' +
      `Write ${[...new Set(fixes)].join(', ')}, or pass that text as the option key. ` +
      'For a job that is already deployed, use exactly this key, with the names that the deployed code has.',
  );
}

import type { HoldSet } from './engine/hold-set.js';
import { LockContendedError } from './errors/index.js';
import type { Job, JobOptions } from './job.js';
import type { LockRuntime } from './lock.runtime.js';
import { UNTIL_RELEASED, type AcquireOptions } from './options/index.js';
import { sleep } from '../utils/clock.js';

/**
 * ms. An instance that shuts down keeps a job for this long after its last run has started: an instance whose clock is behind would
 * otherwise run the same tick again.
 */
const GRACE = 1_000;

export interface JobLogger {
  log(message: string): void;
  debug(message: string): void;
}

/** What this instance knows of one job's lease. */
class Lease {
  lock: HoldSet | undefined;
  /** The request for it that is under way. */
  asking: Promise<HoldSet | undefined> | undefined;
  /** Who has the job, as it was logged last. */
  owner: string | undefined;
  lastRun = -Infinity;
  readonly runs = new Set<Promise<unknown>>();
}

/** Runs the jobs of one application: see `@OnOneInstance()` and `@WithoutOverlapping()`. */
export class JobRunner {
  readonly #logger: JobLogger | undefined;
  readonly #leases = new Map<string, Lease>();
  #stopping = false;
  readonly #runtime: LockRuntime;

  constructor(runtime: LockRuntime, logger?: JobLogger) {
    this.#logger = logger;
    this.#runtime = runtime;
  }

  /**
   * Runs the body if it is this instance's turn.
   *
   * @returns what the body returns, or `undefined` when the call was skipped
   * @throws LockUnavailableError when the store did not answer: the body has not run
   */
  async run<T>(job: Job, body: () => T | Promise<T>): Promise<T | undefined> {
    if (this.#stopping) {
      this.#skip(job, 'the application shuts down');
      return undefined;
    }
    if (job.onOneInstance === undefined) return this.#run(job, undefined, body);
    const id = JSON.stringify([job.optionsOf('onOneInstance').store, job.leaseKey]);
    const lease = this.#leases.get(id) ?? new Lease();
    this.#leases.set(id, lease);
    const run = this.#run(job, lease, body);
    lease.runs.add(run);
    try {
      return await run;
    } finally {
      lease.runs.delete(run);
    }
  }

  /** Lets other instances have the jobs, each as soon as its runs have ended. */
  async stop(): Promise<void> {
    this.#stopping = true;
    const { clock } = this.#runtime.engine;
    const freed = [...this.#leases.values()].map(async (lease) => {
      await Promise.allSettled(lease.runs);
      if (!lease.lock?.held) return;
      await sleep(clock, Math.max(0, lease.lastRun + GRACE - clock.now()));
      await lease.lock.release();
    });
    await Promise.all(freed);
  }

  async #run<T>(job: Job, lease: Lease | undefined, body: () => T | Promise<T>): Promise<T | undefined> {
    const owned = lease && (await this.#own(job, lease));
    if (lease !== undefined && owned === undefined) {
      this.#skip(job, `${lease.owner ?? 'another instance'} has it`);
      return undefined;
    }
    const start = (): T | Promise<T> => {
      if (lease !== undefined) lease.lastRun = this.#runtime.engine.clock.now();
      return body();
    };
    if (job.withoutOverlapping === undefined) return this.#runUnder(owned as HoldSet, start);
    const onContended = (): undefined => {
      this.#skip(job, 'the run before is not over');
      return undefined;
    };
    const options = { ...forJob(job.key, job.optionsOf('withoutOverlapping')), onContended };
    return this.#runtime.withLock(job.key, options, start, { bodySignal: owned?.signal });
  }

  /** Runs the body with the job's lease as `locks.current()`. */
  async #runUnder<T>(lease: HoldSet, body: () => T | Promise<T>): Promise<T> {
    const scope = this.#runtime.engine.chain.open(lease);
    try {
      return await scope.run(body);
    } finally {
      scope.end();
    }
  }

  /** The lease on a job, if this instance has it or can take it now. */
  #own(job: Job, lease: Lease): Promise<HoldSet | undefined> | HoldSet {
    if (lease.lock?.held) return lease.lock;
    lease.asking ??= this.#take(job, lease).finally(() => (lease.asking = undefined));
    return lease.asking;
  }

  async #take(job: Job, lease: Lease): Promise<HoldSet | undefined> {
    try {
      const runtime = this.#runtime;
      const place = `@OnOneInstance() on ${job.name}`;
      const options = runtime.resolve(forJob(job.leaseKey, job.optionsOf('onOneInstance')), place);
      lease.lock = await runtime.engine.acquireAll(runtime.manualCall(job.leaseKey, options, place));
      this.#logOwner(job, lease, 'this instance');
      return lease.lock;
    } catch (error) {
      if (!(error instanceof LockContendedError)) throw error;
      this.#logOwner(job, lease, error.holder ?? 'another instance');
      return undefined;
    }
  }

  /** Once for each change. */
  #logOwner(job: Job, lease: Lease, owner: string): void {
    if (lease.owner !== owner) this.#logger?.log(`The job ${job.name} runs on ${owner} (key "${job.leaseKey}").`);
    lease.owner = owner;
  }

  #skip(job: Job, reason: string): void {
    this.#logger?.debug(`Skipped the job ${job.name}: ${reason}.`);
  }
}

/** One try. */
function forJob(key: string, options: Pick<JobOptions, 'ttl' | 'store'>): AcquireOptions {
  return { ...UNTIL_RELEASED, ...options, template: key, wait: 0 };
}

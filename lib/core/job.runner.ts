import { AsyncContext } from '../utils/async-context.js';
import type { Backend } from './engine/backend.js';
import type { LockEventSubject, LockEvents } from './engine/lock.events.js';
import { claimKey, type JobSettings } from './job.js';
import type { Tick } from './job.tick.js';
import type { LockRuntime } from './lock.runtime.js';
import { optionError, UNTIL_RELEASED, type ContendedInfo, type LockOptions } from './options/index.js';

type Skip = Pick<LockEvents['jobSkipped'], 'reason' | 'holder'>;

/** Runs the jobs of one application: claims the tick, takes the lock against overlap, and reports the outcome. */
export class JobRunner {
  /** Returns the tick for which the scheduler has started the current async call chain. */
  readonly trigger = new AsyncContext<(() => Tick) | undefined>();
  readonly #warned = new Set<Backend>();

  /** @param wallClock returns the scheduler's current time, in milliseconds since the epoch */
  constructor(
    private readonly runtime: LockRuntime,
    readonly wallClock: () => number,
  ) {}

  /**
   * Returns the job's store, and warns once if its claims can end early.
   *
   * @throws LockOptionsError if the store is missing or unsuitable
   */
  check(job: JobSettings): Backend {
    const { runtime } = this;
    const backend = runtime.backendFor(runtime.resolve(lockOptions(job), job.name), job.name);
    if (job.onOneInstance === undefined || !runtime.defaults.enabled) return backend;
    const { name, capacity, guarantees } = backend.store;
    if (capacity !== undefined) {
      throw optionError(
        job.name,
        `the store "${backend.name}" (${name}) needs a connection for each key, so the claims of past ticks would use up its ` +
          `${capacity} connections. Add a store in mode 'table' to the module, and name it in the job's store option`,
      );
    }
    if (guarantees.expiry !== 'lease' && !this.#warned.has(backend)) {
      this.#warned.add(backend);
      const warning =
        `the claim of a job's tick ends with the ${guarantees.expiry} that made it. If an instance stops or disconnects just after a ` +
        "tick, one whose clock is behind can run that tick again. To rule this out, give jobs a Redis store or an SQL store in mode 'table'.";
      runtime.engine.events.emit('storeWarning', { store: backend.name, warning });
    }
    return backend;
  }

  /**
   * Runs the body unless the call is skipped. A call without a tick claims nothing, and takes the job's lock instead.
   *
   * @returns the body's result, or `undefined` if the call was skipped
   * @throws LockUnavailableError if the store fails: the body has not run
   */
  async run<T>(job: JobSettings, tick: Tick | undefined, body: () => T | Promise<T>): Promise<T | undefined> {
    const { engine } = this.runtime;
    const backend = this.check(job);
    const about: LockEventSubject = { key: job.key, store: backend.name, template: job.template };
    const skip = (why: Skip): T | undefined => {
      engine.events.emit('jobSkipped', { ...about, scheduledAt: tick?.time, ...why });
      return undefined;
    };
    const start = (): T | Promise<T> => {
      engine.events.emit('jobStarted', { ...about, scheduledAt: tick?.time });
      // Only this instance runs the body of a claimed tick, so the jobs that it calls need no claim.
      return tick === undefined ? body() : this.trigger.run(undefined, body);
    };
    // Once providers are being destroyed, a run is likely to fail, and its claim would stop healthy instances from
    // running the tick.
    if (tick !== undefined && engine.shutdownAnnounced.aborted && !engine.isNested) return skip({ reason: 'shutdown' });

    // No other instance runs a tick that this one has claimed, so shutdown must not interrupt between the claim and the
    // run.
    return engine.runTask(async () => {
      if (tick !== undefined) {
        const refusal = await this.#claim(backend, job, tick);
        if (refusal !== undefined) return skip(refusal);
        if (job.withoutOverlapping === undefined) return start();
      }
      const onContended = ({ holder }: ContendedInfo) => skip({ reason: 'overlap', holder });
      return this.runtime.withLock(job.key, { ...lockOptions(job), onContended }, start);
    });
  }

  /** Returns the reason to skip the tick, if there is one. */
  async #claim(backend: Backend, job: JobSettings, tick: Tick): Promise<Skip | undefined> {
    if (job.onOneInstance === undefined || !this.runtime.defaults.enabled) return undefined;
    const { maxDelay, maxClockSkew } = job.onOneInstance;
    const deadline = tick.time + tick.window + maxDelay;
    const isOverdue = (): boolean => this.wallClock() >= deadline;
    if (isOverdue()) return { reason: 'late' };

    // The claim lasts until the deadline has passed on the slowest clock.
    const ttl = Math.ceil(deadline - Math.min(tick.time, this.wallClock()) + maxClockSkew);
    const key = claimKey(job.key, tick.id);
    const claim = await this.runtime.engine.claims.claim(backend, { key, template: job.template, ttl, isOverdue });
    if (!claim.won) return { reason: 'claimed', holder: claim.holder };
    // After the deadline, the key may have been free because an earlier claim had expired.
    return isOverdue() ? { reason: 'late' } : undefined;
  }
}

/** Overrides the module defaults that would let runs overlap, queue or end early. */
function lockOptions({ store, template, withoutOverlapping }: JobSettings): LockOptions {
  const { ttl, maxHold = Infinity } = withoutOverlapping ?? {};
  return { ...UNTIL_RELEASED, store, template, ttl, maxHold, mode: 'exclusive', reentrant: false, wait: 0 };
}

// An operator's actions on a durable job. They work in any process that has the store.
import type { Backend } from '../core/engine/backend/backend.js';
import { canonicalKey, checkKey } from '../core/keys/index.js';
import { optionError } from '../core/options/index.js';
import type { LockRuntime } from '../core/runtime/lock-runtime.js';
import { CONTROL_PREFIX, LAST_REQUEST, needsAttention, type Failure } from './durable/control.js';
import { cursorOf } from './durable/cursor.js';
import { durableId } from './durable/durable-progress.js';
import { JobControls } from './durable/job-controls.js';
import { JobStore } from './durable/job-store.js';
import { JobRunner } from './job-runner.js';
import { keepsCursors } from './store-support.js';

/** A tick of a durable job that has not succeeded. */
export interface FailedTick {
  /** The scheduled time, in milliseconds since the epoch. */
  readonly scheduledAt: number;
  /** `failed`: no retry is left. `expired`: the tick or its retry was overdue for longer than `catchUp`. */
  readonly reason: 'failed' | 'expired';
  /** The number of runs that have started. */
  readonly attempts: number;
  /** The instance of the last run, or else the one that dropped the tick. */
  readonly instance: string;
  /** The last error's message, on one line of up to 300 characters (about 150 on MySQL). */
  readonly error: string | undefined;
  /** Set from `rerunJob()` until that run has ended. */
  readonly rerun: 'requested' | 'running' | undefined;
}

/** The pause and the failed ticks of a durable job. */
export interface JobStatus {
  readonly key: string;
  /** The name of the store in the module. */
  readonly store: string;
  /** When the job was paused, in milliseconds since the epoch, or `undefined` if it is not. */
  readonly pausedAt: number | undefined;
  /** The failed ticks, oldest first: up to 50, each for 30 days. */
  readonly failedTicks: readonly FailedTick[];
}

/** Each job can take 50 requests at once. */
const JOBS_AT_ONCE = 20;

/** One durable job. Failed requests are not retried. */
export class OperatedJob {
  readonly #store: JobStore;
  readonly #controls: JobControls;

  constructor(
    private readonly runtime: LockRuntime,
    readonly backend: Backend,
    readonly key: string,
  ) {
    this.#store = new JobStore({ runtime, wallClock: runtime.wallClock }, backend, key, () => true);
    this.#controls = new JobControls(this.#store);
  }

  /** Finds a job by its cursor, so that a mistyped key or a plain job is not paused in vain. */
  static async find(
    runtime: LockRuntime,
    givenKey: string,
    options: { readonly store?: string } | undefined,
    callSite: string,
  ): Promise<OperatedJob> {
    const key = checkKey(givenKey, callSite);
    const candidates = backendsOf(runtime, options, callSite).map((backend) => new OperatedJob(runtime, backend, key));
    const exists = await Promise.all(candidates.map((job) => job.#exists()));
    const [job, other] = candidates.filter((_, index) => exists[index]);
    if (job !== undefined && other === undefined) return job;
    throw optionError(
      callSite,
      job && other
        ? `the stores "${job.backend.name}" and "${other.backend.name}" both have the job "${key}". Pass the one that it uses as the option store`
        : `no durable job has the key "${key}". Check the key and the store. A job is durable once an instance has started it with catchUp or retries`,
    );
  }

  async status(): Promise<JobStatus> {
    const control = await this.#controls.read();
    const listed = needsAttention(control) ? await this.#controls.failures(control) : [];
    const failedTicks = listed.map(({ value }) => failedTickOf(value));
    return { key: canonicalKey(this.key), store: this.backend.name, pausedAt: control?.paused, failedTicks };
  }

  pause(): Promise<void> {
    return this.#controls.setPaused(this.runtime.wallClock());
  }

  async resume(): Promise<void> {
    await this.#controls.setPaused(undefined);
    await this.#signal();
  }

  async rerun(tick: number, callSite: string): Promise<void> {
    for (let listed; (listed = await this.#controls.find(tick));) {
      if (listed.value.rerun !== undefined) return this.#controls.recount().then(() => this.#signal());
      if (await this.#controls.change(listed, { rerun: 'requested' })) return this.#signal();
    }
    throw optionError(
      callSite,
      `the job "${this.key}" has no failed tick of ${new Date(tick).toISOString()}. It may have succeeded since. Pass the time of a tick that is listed`,
    );
  }

  /** A concurrent signal that wins the write stands for both. */
  async #signal(): Promise<void> {
    await this.#store.replace(LAST_REQUEST, await this.#store.read(LAST_REQUEST), {});
  }

  async #exists(): Promise<boolean> {
    // The start-up does not wait for the first call, which creates the cursor.
    if (JobRunner.of(this.runtime).durable.calls.has(durableId(this.backend, this.key))) return true;
    const found = await Promise.all([this.#store.read(cursorOf(this.key)), this.#controls.read()]);
    return found.some((each) => each !== undefined);
  }
}

export async function listJobs(
  runtime: LockRuntime,
  { prefix, limit, store }: { readonly prefix: string; readonly limit: number; readonly store?: string | undefined },
): Promise<JobStatus[]> {
  const statuses: JobStatus[] = [];
  for (const backend of backendsOf(runtime, store ? { store } : undefined, 'listJobs()')) {
    const found = await runtime.engine.admin.list(backend, { prefix: CONTROL_PREFIX + prefix, limit });
    const jobs = found.map(({ key }) => new OperatedJob(runtime, backend, key.slice(CONTROL_PREFIX.length)));
    while (jobs.length > 0)
      statuses.push(...(await Promise.all(jobs.splice(-JOBS_AT_ONCE).map((job) => job.status()))));
  }
  return statuses
    .filter(({ pausedAt, failedTicks }) => pausedAt !== undefined || failedTicks.length > 0)
    .sort((a, b) => (a.key < b.key ? -1 : 1))
    .slice(0, limit);
}

function backendsOf(
  runtime: LockRuntime,
  options: { readonly store?: string } | undefined,
  callSite: string,
): Backend[] {
  const named = runtime.backend(options, callSite);
  const all = runtime.engine.stores.map(({ name }) => runtime.engine.backend(name, callSite));
  const candidates = options?.store === undefined ? all : [named];
  // A module can have one store under two names.
  return candidates.filter(
    (backend, index) => keepsCursors(backend.store) && candidates.findIndex((each) => each.isSameAs(backend)) === index,
  );
}

function failedTickOf({ tick, state, attempt, instance, error, rerun }: Failure): FailedTick {
  return { scheduledAt: tick, reason: state, attempts: attempt, instance, error: error || undefined, rerun };
}

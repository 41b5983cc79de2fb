import { AsyncResource } from 'node:async_hooks';
import type { LockEngine } from '../../core/engine/lock-engine.js';
import { inBackground } from '../../utils/async-context.js';
import { sleep } from '../../utils/clock.js';

export const CONTROL_POLL_MS = 2_000;
/** Bounds the load when thousands of jobs have failed together. They then take turns. */
const JOBS_PER_POLL = 100;

interface Watched {
  /** The latest tick that the application has asked for. */
  readonly horizon: number;
  readonly look: () => Promise<void>;
}

/**
 * Looks now and then at the jobs that are paused or have failed ticks, because an operator can resume or rerun those
 * between two ticks. Any other job costs neither a request nor memory.
 */
export class ControlWatch {
  readonly #jobs = new Map<string, Watched>();
  #isPolling = false;

  constructor(private readonly engine: LockEngine) {}

  /**
   * Has no effect if a request with a later horizon is watched.
   *
   * @param look runs in the async context of this call, as the job's body expects. `undefined` ends the watch
   */
  set(id: string, horizon: number, look: Watched['look'] | undefined): void {
    if (horizon < (this.#jobs.get(id)?.horizon ?? -Infinity)) return;
    if (look === undefined) return void this.#jobs.delete(id);
    const scope = new AsyncResource('DistributedLockJob');
    this.#jobs.set(id, { horizon, look: () => scope.runInAsyncScope(look) });
    if (!this.#isPolling) void inBackground(() => this.#poll());
  }

  async #poll(): Promise<void> {
    const { clock, shutdown } = this.engine;
    this.#isPolling = true;
    while (this.#jobs.size > 0) {
      await sleep(clock, CONTROL_POLL_MS, { keepAlive: false, until: shutdown.announced });
      if (shutdown.announced.aborted) return;
      const due = this.#jobs.entries().take(JOBS_PER_POLL).toArray();
      for (const [id, watched] of due) if (this.#jobs.delete(id)) this.#jobs.set(id, watched);
      // A store that fails is reported by the next tick.
      await Promise.allSettled(due.map(([, { look }]) => look()));
    }
    this.#isPolling = false;
  }
}

import { AsyncResource } from 'node:async_hooks';
import type { Backend } from '../../core/engine/backend/backend.js';
import type { LockEngine } from '../../core/engine/lock-engine.js';
import { inBackground } from '../../utils/async-context.js';
import { sleep } from '../../utils/clock.js';
import { LAST_REQUEST } from './control.js';

export const CONTROL_POLL_MS = 2_000;
/** Bounds the load when thousands of jobs have failed together. */
const JOBS_PER_POLL = 100;

interface Watched {
  readonly backend: Backend;
  readonly horizon: number;
  readonly look: () => Promise<void>;
}

/**
 * Polls the jobs that are paused or have failed ticks, because an operator can resume or rerun those between two ticks.
 */
export class ControlWatch {
  readonly #jobs = new Map<string, Watched>();
  /** The last seen version of {@link LAST_REQUEST}. */
  readonly #lastRequests = new Map<Backend, string | undefined>();
  #isPolling = false;

  constructor(private readonly engine: LockEngine) {}

  /** `look` runs in the async context of this call, as the job expects. `undefined` ends the watch. */
  set(backend: Backend, id: string, horizon: number, look: Watched['look'] | undefined): void {
    if (horizon < (this.#jobs.get(id)?.horizon ?? -Infinity)) return;
    if (look === undefined) return void this.#jobs.delete(id);
    const scope = new AsyncResource('DistributedLockJob');
    this.#jobs.set(id, { backend, horizon, look: () => scope.runInAsyncScope(look) });
    if (!this.#isPolling) void inBackground(() => this.#poll());
  }

  async #poll(): Promise<void> {
    const { clock, shutdown } = this.engine;
    this.#isPolling = true;
    while (this.#jobs.size > 0) {
      await sleep(clock, CONTROL_POLL_MS, { keepAlive: false, until: shutdown.announced });
      if (shutdown.announced.aborted) return;
      const isAllDue = this.#jobs.size > JOBS_PER_POLL && (await this.#hasNewRequest());
      const due = this.#jobs
        .keys()
        .take(isAllDue ? Infinity : JOBS_PER_POLL)
        .toArray();
      // The next tick reports a store failure.
      while (due.length > 0) await Promise.allSettled(due.splice(0, JOBS_PER_POLL).map((id) => this.#look(id)));
    }
    this.#isPolling = false;
  }

  async #look(id: string): Promise<void> {
    const watched = this.#jobs.get(id);
    if (watched === undefined) return;
    // Moves the job to the end, so that all take turns.
    this.#jobs.delete(id);
    this.#jobs.set(id, watched);
    await watched.look();
  }

  async #hasNewRequest(): Promise<boolean> {
    const changes = [...new Set(this.#jobs.values().map(({ backend }) => backend))].map(async (backend) => {
      const last = this.#lastRequests.get(backend);
      const found = await this.engine.admin.inspect(backend, LAST_REQUEST.key).catch(() => ({ owner: last }));
      this.#lastRequests.set(backend, found?.owner);
      return found?.owner !== last;
    });
    return (await Promise.all(changes)).includes(true);
  }
}

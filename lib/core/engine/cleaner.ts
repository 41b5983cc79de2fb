import type { Clock, Timer } from '../contract/index.js';
import type { Backend } from './backend.js';

const INITIAL_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 2_000;

interface Task {
  readonly backend: Backend;
  readonly key: string;
  readonly owner: string;
  readonly until: number;
  backoffMs: number;
  timer?: Timer | undefined;
}

/**
 * Cleans up after acquisitions and releases with an unknown outcome. Retries `store.abandon()` until it succeeds, or
 * until the lease has certainly expired.
 */
export class Cleaner {
  readonly #tasks = new Set<Task>();
  #closed = false;

  constructor(private readonly clock: Clock) {}

  /**
   * Removes an owner's lease or queue entry in the background.
   *
   * @param ttl the lease time in ms. Retries stop after twice that time, except on session stores, where nothing
   *   expires while the process lives.
   */
  abandon(backend: Backend, key: string, owner: string, ttl: number): void {
    if (this.#closed) return;
    const until = backend.store.guarantees.expiry === 'session' ? Infinity : this.clock.now() + 2 * ttl;
    const task: Task = { backend, key, owner, until, backoffMs: INITIAL_BACKOFF_MS };
    this.#tasks.add(task);
    void this.#attempt(task);
  }

  /** Makes a final attempt for every remaining task. */
  async close(): Promise<void> {
    this.#closed = true;
    const tasks = [...this.#tasks];
    this.#tasks.clear();
    await Promise.all(
      tasks.map(({ backend, key, owner, timer }) => {
        timer?.cancel();
        return backend.store.abandon(key, owner).catch(() => undefined);
      }),
    );
  }

  async #attempt(task: Task): Promise<void> {
    try {
      await task.backend.store.abandon(task.key, task.owner);
      this.#tasks.delete(task);
    } catch {
      if (this.clock.now() + task.backoffMs >= task.until) this.#tasks.delete(task);
      if (!this.#tasks.has(task)) return;
      task.timer = this.clock.after(task.backoffMs, () => void this.#attempt(task));
      task.backoffMs = Math.min(task.backoffMs * 2, MAX_BACKOFF_MS);
    }
  }
}

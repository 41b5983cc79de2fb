import { backoff } from '../../../utils/backoff.js';
import { Fifo, type Queued } from '../../../utils/fifo.js';
import type { Clock, LockStore, StoreGuarantees, Timer } from '../../contract/index.js';

const RETRY_BACKOFF = { initial: 50, max: 2_000 };
/** An outage can leave thousands of tasks. Sent at once, they would delay live requests when the store returns. */
const MAX_IN_FLIGHT = 32;
const CLOSE_TIMEOUT_MS = 2_000;

/** A lock store or a record store. */
export interface Cleanable {
  readonly store: Pick<LockStore, 'abandon'> & { readonly guarantees: Pick<StoreGuarantees, 'expiry'> };
}

interface Task extends Queued<Task> {
  readonly backend: Cleanable;
  readonly key: string;
  readonly owner: string;
  readonly until: number;
  retries: number;
  /** The timer of the next attempt, or of the expiry in the backlog. */
  timer?: Timer | undefined;
}

interface Lane {
  inFlight: number;
  /** Served newest first: an old task is close to its expiry, and a new one may block the queue of a key. */
  readonly backlog: Fifo<Task>;
}

/** Retries `store.abandon()` after a request with an unknown outcome, until it succeeds or the lease has expired. */
export class Cleaner {
  readonly #tasks = new Set<Task>();
  readonly #lanes = new Map<Cleanable, Lane>();
  #closed = false;

  constructor(private readonly clock: Clock) {}

  /**
   * Removes an owner's lease or queue entry in the background. On session stores, nothing expires while the process
   * lives, so the retries have no limit.
   *
   * @param wasGranted the store may keep state for a granted lease, so it gets one call even after the expiry
   */
  abandon(backend: Cleanable, key: string, owner: string, ttl: number, wasGranted = false): void {
    if (this.#closed) return;
    const until = backend.store.guarantees.expiry === 'session' ? Infinity : this.clock.now() + 2 * ttl;
    const task: Task = { backend, key, owner, until, retries: 0 };
    this.#tasks.add(task);
    this.#submit(task, !wasGranted);
  }

  /** Makes a final attempt for the remaining tasks, newest first. */
  async close(): Promise<void> {
    this.#closed = true;
    const tasks = [...this.#tasks];
    this.#tasks.clear();
    for (const { timer } of tasks) timer?.cancel();
    const { promise: timeout, resolve: onTimeout }: PromiseWithResolvers<void> = Promise.withResolvers();
    const timer = this.clock.after(CLOSE_TIMEOUT_MS, onTimeout);
    const backlogs = [...Map.groupBy(tasks, ({ backend }) => backend).values()];
    const drain = async (backlog: Task[]): Promise<void> => {
      while (backlog.length > 0) {
        const next = backlog.splice(-MAX_IN_FLIGHT);
        await Promise.allSettled(next.map(({ backend, key, owner }) => backend.store.abandon(key, owner)));
      }
    };
    await Promise.race([Promise.all(backlogs.map(drain)), timeout]);
    timer.cancel();
    // Stops the loops that are still running.
    for (const backlog of backlogs) backlog.length = 0;
  }

  #submit(task: Task, mayExpire = true): void {
    const lane = this.#lanes.getOrInsertComputed(task.backend, () => ({ inFlight: 0, backlog: new Fifo<Task>() }));
    if (lane.inFlight < MAX_IN_FLIGHT) {
      void this.#work(lane, task);
      return;
    }
    lane.backlog.push(task);
    if (!mayExpire || task.until === Infinity) return;
    task.timer = this.clock.after(task.until - this.clock.now(), () => {
      lane.backlog.remove(task);
      this.#tasks.delete(task);
    });
  }

  async #work(lane: Lane, first: Task): Promise<void> {
    lane.inFlight += 1;
    for (let task: Task | undefined = first; task !== undefined && !this.#closed; task = lane.backlog.tail) {
      lane.backlog.remove(task);
      task.timer?.cancel();
      try {
        await task.backend.store.abandon(task.key, task.owner);
        this.#tasks.delete(task);
      } catch {
        this.#retry(task);
      }
    }
    lane.inFlight -= 1;
  }

  #retry(task: Task): void {
    const delay = backoff(task.retries++, RETRY_BACKOFF);
    if (this.clock.now() + delay >= task.until) this.#tasks.delete(task);
    if (!this.#tasks.has(task)) return;
    task.timer = this.clock.after(delay, () => this.#submit(task));
  }
}

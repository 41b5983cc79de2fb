import { watch, type FSWatcher } from 'node:fs';
import type { AcquireRequest } from '../../../core/contract/index.js';
import { MAX_TIMEOUT_MS } from '../../../utils/clock.js';
import type { WakeSignal } from '../../../utils/wake-signal.js';
import type { PollPace, SqlWaiters } from '../locks/sql-waiters.js';
import type { SqliteConnection } from './sqlite-connection.js';
import type { SqliteTable } from './sqlite-table.js';

/** Ten times the cost of a poll, so that polling takes about 10% of the CPU time at most. */
const POLL_SPACING_MS = 0.2;
// The file system may report a write just before SQLite makes it visible, so waiters poll a second time.
const SECOND_POLL_MS = 2;

/** Wakes waiters when the write-ahead log changes, as it does on every release. */
export class WalWatcher implements SqlWaiters {
  readonly #wakeSignals = new Set<WakeSignal>();
  #watcher: FSWatcher | undefined;
  #secondPoll: NodeJS.Timeout | undefined;
  #lastNotified = -Infinity;
  #keepAlive: NodeJS.Timeout | undefined;

  constructor(
    private readonly connection: SqliteConnection<SqliteTable>,
    private readonly pollInterval: number,
  ) {}

  get pace(): PollPace {
    return { pollInterval: this.pollInterval, minInterval: this.#wakeSignals.size * POLL_SPACING_MS };
  }

  add(_: AcquireRequest, wakeSignal: WakeSignal): void {
    this.#wakeSignals.add(wakeSignal);
    // Unlike a socket, a database file does not keep the process alive.
    this.#keepAlive ??= setInterval(() => undefined, MAX_TIMEOUT_MS);
    if (this.#watcher === undefined) this.#start();
  }

  delete({ key, owner }: AcquireRequest, wakeSignal: WakeSignal, failed: boolean): void {
    this.#wakeSignals.delete(wakeSignal);
    // Best effort, so that the next waiter is served sooner. The engine also calls abandon().
    if (failed) this.connection.tryNow((table) => table.abandon(key, owner));
    if (this.#wakeSignals.size > 0) return;
    this.#stop();
    clearInterval(this.#keepAlive);
    this.#keepAlive = undefined;
  }

  close(reason: unknown): void {
    for (const wakeSignal of this.#wakeSignals) wakeSignal.fail(reason);
    this.#stop();
  }

  #start(): void {
    try {
      const watcher = watch(this.connection.findWriteAheadLog(), { persistent: false }, (event) => {
        // The log was deleted or replaced. The next waiter starts a new watcher.
        if (event === 'rename') this.#stop();
        this.#changed();
      });
      watcher.on('error', () => this.#stop());
      this.#watcher = watcher;
    } catch {
      // The log is missing or cannot be watched. Polling still works.
    }
  }

  #stop(): void {
    this.#watcher?.close();
    this.#watcher = undefined;
    clearTimeout(this.#secondPoll);
    this.#secondPoll = undefined;
  }

  #changed(): void {
    if (performance.now() - this.#lastNotified >= this.#wakeSignals.size * POLL_SPACING_MS) this.#notify();
    this.#secondPoll ??= setTimeout(
      () => {
        this.#secondPoll = undefined;
        this.#notify();
      },
      SECOND_POLL_MS + this.#wakeSignals.size * POLL_SPACING_MS,
    ).unref();
  }

  #notify(): void {
    this.#lastNotified = performance.now();
    for (const wakeSignal of this.#wakeSignals) wakeSignal.notify();
  }
}

import { watch, type FSWatcher } from 'node:fs';
import type { AcquireRequest } from '../../core/contract/index.js';
import type { WakeSignal } from '../../utils/wake-signal.js';
import type { PollPace, TableWaiters } from '../sql/table/table.waiters.js';
import type { SqliteConnection } from './sqlite.connection.js';

/** What a look costs, ten times over, in ms: however many keys wait, looking takes about a tenth of the time. */
const LOOK_SHARE = 0.2;
const ANCHOR_INTERVAL = 2 ** 30;
// A change is announced when it is written, which may be a moment before SQLite lets others see it.
const SECOND_LOOK = 2;

/** Wakes waiters when somebody has written to the write-ahead log, as every release does. Where no system reports that, they only poll. */
export class WalWatcher implements TableWaiters {
  readonly #wakeSignals = new Set<WakeSignal>();
  #watcher: FSWatcher | undefined;
  #secondLook: NodeJS.Timeout | undefined;
  #lastNotified = -Infinity;
  #anchor: NodeJS.Timeout | undefined;

  constructor(
    private readonly connection: SqliteConnection,
    private readonly pollInterval: number,
  ) {}

  get pace(): PollPace {
    return { pollInterval: this.pollInterval, least: this.#wakeSignals.size * LOOK_SHARE };
  }

  add(_: AcquireRequest, wakeSignal: WakeSignal): void {
    this.#wakeSignals.add(wakeSignal);
    // Somebody awaits this, and a file keeps no process alive as a connection to a server would.
    this.#anchor ??= setInterval(() => undefined, ANCHOR_INTERVAL);
    if (this.#watcher === undefined) this.#start();
  }

  delete({ key, owner }: AcquireRequest, wakeSignal: WakeSignal, failed: boolean): void {
    this.#wakeSignals.delete(wakeSignal);
    // To spare the next in the queue the time until the ticket lapses; the engine's abandon() makes sure.
    if (failed) this.connection.tryNow((session) => session.abandon(key, owner));
    if (this.#wakeSignals.size > 0) return;
    this.#stop();
    clearInterval(this.#anchor);
    this.#anchor = undefined;
  }

  async close(reason: unknown): Promise<void> {
    for (const wakeSignal of this.#wakeSignals) wakeSignal.fail(reason);
    this.#stop();
  }

  #start(): void {
    try {
      const watcher = watch(this.connection.writeAheadLog, { persistent: false }, (event) => {
        // The log was removed or replaced: the next waiter starts again.
        if (event === 'rename') this.#stop();
        this.#changed();
      });
      watcher.on('error', () => this.#stop());
      this.#watcher = watcher;
    } catch {
      // There is no log, or no watch left, or a file system without them.
    }
  }

  #stop(): void {
    this.#watcher?.close();
    this.#watcher = undefined;
    clearTimeout(this.#secondLook);
    this.#secondLook = undefined;
  }

  #changed(): void {
    if (performance.now() - this.#lastNotified >= this.#wakeSignals.size * LOOK_SHARE) this.#notify();
    this.#secondLook ??= setTimeout(
      () => {
        this.#secondLook = undefined;
        this.#notify();
      },
      SECOND_LOOK + this.#wakeSignals.size * LOOK_SHARE,
    ).unref();
  }

  #notify(): void {
    this.#lastNotified = performance.now();
    for (const wakeSignal of this.#wakeSignals) wakeSignal.notify();
  }
}

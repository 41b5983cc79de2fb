import { DueQueue } from '../../../utils/due-queue.js';
import type { Clock } from '../../contract/index.js';
import { Lease } from './lease.js';

/** Keeps thousands of due leases from blocking the event loop. */
const MAX_LEASES_PER_TURN = 1_000;

/** Watches all leases with one timer: reports those that have expired, and renews the others in batches. */
export class Watchdog {
  readonly #due: DueQueue<Lease>;

  constructor(clock: Clock) {
    this.#due = new DueQueue(clock, (now) => this.#check(now));
  }

  watch(lease: Lease, dueAt: number): void {
    this.#due.set(lease, dueAt);
  }

  forget(lease: Lease): void {
    this.#due.remove(lease);
  }

  #check(now: number): void {
    const leases = [...this.#due.takeDue(now, MAX_LEASES_PER_TURN)];
    // Losses come first, because their listeners may release or extend the other leases.
    for (const lease of leases) lease.check(now);

    const due: Lease[] = [];
    for (const lease of leases) {
      if (now < lease.renewAt) lease.schedule();
      else due.push(lease);
    }
    for (const [backend, all] of Map.groupBy(due, ({ backend }) => backend)) {
      // A batch ends with its slowest renewal, and a shared or permit key can contend with its other holders. Such a
      // key therefore gets its own batch.
      const batches = Map.groupBy(all, ({ mode, storeHold }) => (mode.limit === 1 ? undefined : storeHold.key));
      for (const batch of batches.values()) Lease.renewAll(backend, batch);
    }
  }
}

import { DueQueue } from '../../utils/due-queue.js';
import type { Clock } from '../contract/index.js';
import type { Backend } from './backend.js';
import { Lease } from './lease.js';

/** The batch size per event-loop turn, so that thousands of due leases do not block the event loop. */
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

    const due = new Map<Backend, Lease[]>();
    for (const lease of leases) {
      if (now < lease.renewAt) lease.schedule();
      else if (due.has(lease.backend)) due.get(lease.backend)?.push(lease);
      else due.set(lease.backend, [lease]);
    }
    for (const [backend, all] of due) for (const batch of batchesOf(all)) Lease.renewAll(backend, batch);
  }
}

/** A batch ends with its slowest renewal. That of a shared lock or a permit can contend with other holders, so each such key has its own. */
function batchesOf(leases: readonly Lease[]): Iterable<Lease[]> {
  const batches = new Map<string | undefined, Lease[]>();
  for (const lease of leases) {
    const key = lease.mode.limit === 1 ? undefined : lease.storeHold.key;
    if (batches.has(key)) batches.get(key)?.push(lease);
    else batches.set(key, [lease]);
  }
  return batches.values();
}

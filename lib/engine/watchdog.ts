import type { Clock, RenewOutcome } from '../contract/index.js';
import { renewed } from './check-answers.js';
import type { Backend } from './backend.js';
import { DueQueue } from '../due-queue.js';
import type { Hold } from './hold.js';

/** The others that are due follow in a turn of their own, so that thousands do not keep the event loop from anything else. */
const MOST_AT_ONCE = 1_000;

/** Checks all holds with one timer: renews leases, in one batch per store, and ends a hold whose time has run out. */
export class Watchdog {
  readonly #due: DueQueue<Hold>;

  constructor(clock: Clock) {
    this.#due = new DueQueue(clock, (now) => this.#check(now));
  }

  watch(hold: Hold, now?: number): void {
    this.#due.set(hold, hold.nextDue(), now);
  }

  forget(hold: Hold): void {
    this.#due.remove(hold);
  }

  close(): void {
    this.#due.close();
  }

  #check(now: number): void {
    const batches = new Map<Backend, Hold[]>();
    for (const hold of this.#due.takeDue(now, MOST_AT_ONCE)) {
      if (hold.expire(now)) continue;
      if (hold.renewalDue(now)) {
        hold.renewing = true;
        const batch = batches.get(hold.backend);
        if (batch === undefined) batches.set(hold.backend, [hold]);
        else batch.push(hold);
      }
      this.watch(hold);
    }
    for (const [backend, holds] of batches) void this.#renew(backend, holds);
  }

  async #renew(backend: Backend, holds: readonly Hold[]): Promise<void> {
    let outcomes: RenewOutcome[] = [];
    let cause: unknown;
    try {
      const requests = holds.map(({ grant, request }) => ({ hold: grant.storeHold, ttl: request.ttl }));
      outcomes = await renewed(backend.store, requests);
    } catch (error) {
      cause = error;
    }
    holds.forEach((hold, index) => {
      hold.renewing = false;
      const outcome = outcomes[index] ?? 'unknown';
      // By the store's hold, which may have changed hands meanwhile.
      if (outcome === 'lost')
        hold.grant.storeHold.onLost?.(new Error('a renewal found that the key is gone or has another owner'));
      else hold.renewalEnded(outcome === 'renewed' ? undefined : { cause });
      if (hold.watched) this.watch(hold);
    });
  }
}

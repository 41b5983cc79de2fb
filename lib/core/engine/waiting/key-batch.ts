import { Waiter } from './waiter.js';

/**
 * The waiters of one call for consecutive keys, which are requested together so that free keys take one round trip.
 *
 * When one key is blocked, the call gives up all later keys. It thus holds keys out of order only until the store
 * replies, and cannot deadlock. It keeps its position in the blocked key's queue, so it cannot starve.
 */
export class KeyBatch {
  readonly waiters: Waiter[] = [];
  isBlocked = false;

  /** Must be called before the waiter is queued. */
  add(waiter: Waiter): void {
    const length = this.waiters.push(waiter);
    // The call awaits its waiters in order, and may never get to this one.
    waiter.promise.catch(() => undefined);
    waiter.onBlocked = () => {
      this.isBlocked = true;
      for (const later of this.waiters.splice(length)) later.withdraw();
    };
  }
}

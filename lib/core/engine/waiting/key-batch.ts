import { Waiter } from './waiter.js';

/**
 * The waiters of one call for consecutive keys, which are requested together so that free keys take one round trip.
 *
 * As soon as one key is blocked, the call gives up all later keys. It therefore holds keys out of order only until the
 * store replies, so calls cannot deadlock. It keeps its position in the queue of the first blocked key, so it cannot
 * starve either.
 */
export class KeyBatch {
  /** In the order of their keys. A waiter that is withdrawn is removed. */
  readonly waiters: Waiter[] = [];
  /** Whether a key is known to be blocked, so that no later one may be added. */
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

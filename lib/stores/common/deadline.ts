import { systemClock } from '../../core/contract/index.js';
import { LockStoreError } from '../../core/errors/index.js';
import { attempt } from '../../utils/attempt.js';
import { DueQueue, type Due } from '../../utils/due-queue.js';

export interface Bound<T, R = T> {
  /** The timeout, in ms. */
  readonly timeout: number;
  /** Converts the reply to the result. Its errors bypass `failure`. Default: the reply itself. */
  readonly read?: ((reply: T) => R) | undefined;
  /** Creates the timeout error. It receives the pending call, which may still be executed. */
  readonly late: (call: Promise<T>) => unknown;
  /** Converts the call's error. Default: the error itself. */
  readonly failure?: (error: unknown) => unknown;
}

/** Runs `call` with a timeout. A late result is dropped. */
export function bounded<T, R = T>(call: () => Promise<T>, { timeout, read, late, failure }: Bound<T, R>): Promise<R> {
  const sent = attempt(call);
  return new Promise((resolve, reject) => {
    let isLate = false;
    const deadline: Expirable = {
      dueAt: Infinity,
      slot: 0,
      onLate: () => {
        isLate = true;
        reject(late(sent));
      },
    };
    setDeadline(deadline, timeout);
    sent.then(
      (reply) => {
        if (isLate) return;
        clearDeadline(deadline);
        try {
          resolve(read ? read(reply) : (reply as unknown as R));
        } catch (error) {
          reject(error);
        }
      },
      (error: unknown) => {
        if (isLate) return;
        clearDeadline(deadline);
        reject(failure ? failure(error) : error);
      },
    );
  });
}

/** Rejects if `promise` has not settled within `timeout` ms. The caller must clean up a late result. */
export function within<T>(promise: Promise<T>, timeout: number, what: string): Promise<T> {
  return bounded(() => promise, {
    timeout,
    late: () => new LockStoreError(`${what} got no reply within ${Math.round(timeout)} ms`),
  });
}

/** An operation with a deadline. While it has none, `dueAt` is `Infinity` and `slot` is 0. */
export interface Expirable extends Due {
  /** Called when the deadline has passed. */
  onLate(): void;
}

/** All deadlines share one timer, because almost none of them is ever reached. */
const deadlines = new DueQueue<Expirable>(systemClock, (now) => {
  for (const operation of deadlines.takeDue(now)) expire(operation);
});

/**
 * Defers the timeout by two event loop iterations. After a stall, Node runs timers before I/O, so a reply that has
 * already arrived must be read first. Some clients deliver it one iteration later.
 */
function expire(operation: Expirable): void {
  const { dueAt } = operation;
  setImmediate(() => setImmediate(() => operation.dueAt === dueAt && operation.onLate()));
}

/** Calls `onLate()` after `timeout` ms, unless the deadline is replaced or {@link clearDeadline} is called first. */
export function setDeadline(operation: Expirable, timeout: number): void {
  deadlines.set(operation, performance.now() + timeout);
}

export function clearDeadline(operation: Expirable): void {
  operation.dueAt = Infinity;
  deadlines.remove(operation);
}

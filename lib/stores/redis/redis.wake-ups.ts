import { randomBytes } from 'node:crypto';
import type { AcquireRequest } from '../../core/contract/index.js';
import { KeyMap } from '../../utils/key-map.js';
import type { WakeSignal } from '../../utils/wake-signal.js';
import type { Subscriptions } from '../redis-client/redis.subscriptions.js';
import type { Waiters } from '../shared/wait-loop.js';

const OWNER_LENGTH = 32;

/** What is needed of a request that waits. */
type Waiter = Pick<AcquireRequest, 'owner' | 'onStatus'>;

interface Wait {
  readonly wakeSignal: WakeSignal;
  readonly waiter: Waiter;
}

/** The wake-up messages of one process: each names the owner that a lock was reserved for, and the lock as Redis knows it. */
export class RedisWakeUps implements Waiters {
  /** Where this process listens. Its entries in the queues carry it. */
  readonly channelId = randomBytes(16).toString('hex');
  /**
   * By owner. One whose try has failed stays until it tries again or is abandoned: what is reserved for it meanwhile is its own.
   */
  readonly #waits = new KeyMap<Wait>();

  constructor(
    private readonly subscriber: Subscriptions,
    /** Called with a reservation for an owner that does not wait here any more. */
    private readonly onUnclaimed: (lock: string, owner: string) => void,
    /** Called when messages cannot arrive. Returns why the connection for requests cannot be used either, if so. */
    onTrouble: (cause: unknown) => unknown,
  ) {
    // Everybody who waits tries at once: a server that is gone must not be taken for a lock that is held.
    subscriber.onTrouble = (problem) => {
      const cause = onTrouble(problem);
      for (const { wakeSignal, waiter } of this.#waits.values()) {
        if (cause !== undefined) waiter.onStatus({ kind: 'unreachable', cause });
        wakeSignal.notify();
      }
    };
    // A waiter whose turn came while nobody listened was removed from the queue.
    subscriber.onRestored = () => {
      for (const { wakeSignal } of this.#waits.values()) wakeSignal.notify();
    };
  }

  /** @param timeout ms */
  subscribe(prefix: string, timeout: number): Promise<void> {
    return this.subscriber.confirmed(prefix + this.channelId, (message) => this.#receive(message), timeout);
  }

  add(waiter: Waiter, wakeSignal: WakeSignal): void {
    this.#waits.set(waiter.owner, { wakeSignal, waiter });
  }

  delete({ owner }: Waiter, _: WakeSignal, failed: boolean): void {
    if (!failed) this.forget(owner);
  }

  /** Nothing more is asked for the owner. */
  forget(owner: string): void {
    this.#waits.delete(owner);
  }

  /** Ends every wait with `reason`. */
  close(reason: unknown): void {
    for (const { wakeSignal } of this.#waits.values()) wakeSignal.fail(reason);
    this.#waits.clear();
  }

  #receive(message: string): void {
    // Only asks whether somebody listens.
    if (message === '') return;
    const owner = message.slice(0, OWNER_LENGTH);
    const wait = this.#waits.get(owner);
    if (wait) wait.wakeSignal.notify();
    else this.onUnclaimed(message.slice(OWNER_LENGTH + 1), owner);
  }
}

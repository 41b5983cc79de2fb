import { randomBytes } from 'node:crypto';
import type { AcquireRequest } from '../../../core/contract/index.js';
import { onAbort } from '../../../utils/cancellation.js';
import { KeyMap } from '../../../utils/key-map.js';
import type { WakeSignal } from '../../../utils/wake-signal.js';
import type { Waiters } from '../../common/wait-loop.js';
import type { Subscriptions } from '../client/redis-subscriptions.js';

const OWNER_LENGTH = 32;

/** The part of a waiting request that wake-ups use. */
type WaitingRequest = Pick<AcquireRequest, 'owner' | 'onStatus'>;

interface Wait {
  readonly wakeSignal: WakeSignal;
  readonly waiter: WaitingRequest;
}

/** Dispatches this process's wake-up messages. Each names an owner, and the Redis key that has been reserved for it. */
export class RedisWakeUps implements Waiters {
  /** The ID of this process's channel. Its queue entries contain it. */
  readonly channelId = randomBytes(16).toString('hex');
  /**
   * The waits by owner. After a failed attempt, an owner stays here until it retries or gives up, so that its
   * reservation is not declined in the meantime.
   */
  readonly #waits = new KeyMap<Wait>();

  constructor(
    private readonly subscriptions: Subscriptions,
    /** Called with a reservation whose owner is no longer waiting. */
    private readonly onUnwanted: (lock: string, owner: string) => void,
    /** Called when the pub/sub connection fails. Returns the error of the request connection if that is down too. */
    onFailure: (cause: unknown) => unknown,
  ) {
    // Make all waiters retry immediately, so that an outage is not mistaken for contention.
    subscriptions.onFailure = (problem) => {
      const cause = onFailure(problem);
      for (const { wakeSignal, waiter } of this.#waits.values()) {
        if (cause !== undefined) waiter.onStatus({ kind: 'unreachable', cause });
        wakeSignal.notify();
      }
    };
  }

  /** Subscribes to this process's channel. Resolves when it is known whether wake-ups arrive. */
  subscribe(prefix: string): Promise<void> {
    return this.subscriptions.open(prefix + this.channelId, {
      onMessage: (message) => this.#receive(message),
      // A waiter whose turn came while this process was unsubscribed has been dropped from the queue, and must rejoin
      // it.
      onSubscribed: () => {
        for (const { wakeSignal } of this.#waits.values()) wakeSignal.notify();
      },
    });
  }

  add(waiter: WaitingRequest, wakeSignal: WakeSignal): void {
    this.#waits.set(waiter.owner, { wakeSignal, waiter });
  }

  delete(request: AcquireRequest, _: WakeSignal, failed: boolean): void {
    const { owner } = request;
    if (failed && !request.signal.aborted) onAbort(request.signal, () => this.forget(owner));
    else this.forget(owner);
  }

  /** Stops tracking an owner that will make no further attempts. */
  forget(owner: string): void {
    this.#waits.delete(owner);
  }

  /** Ends every wait with `reason`. */
  close(reason: unknown): void {
    for (const { wakeSignal } of this.#waits.values()) wakeSignal.fail(reason);
    this.#waits.clear();
  }

  #receive(message: string): void {
    const owner = message.slice(0, OWNER_LENGTH);
    const wait = this.#waits.get(owner);
    if (wait) wait.wakeSignal.notify();
    else this.onUnwanted(message.slice(OWNER_LENGTH + 1), owner);
  }
}

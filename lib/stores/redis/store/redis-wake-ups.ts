import { randomBytes } from 'node:crypto';
import type { AcquireRequest } from '../../../core/contract/index.js';
import { onAbort } from '../../../utils/cancellation.js';
import { KeyMap } from '../../../utils/key-map.js';
import { WakeSignal } from '../../../utils/wake-signal.js';
import type { Subscriptions } from '../client/redis-subscriptions.js';

const OWNER_LENGTH = 32;

interface Wait {
  readonly wakeSignal: WakeSignal;
  readonly request: AcquireRequest;
}

/** Dispatches this process's wake-up messages. Each names an owner, and the Redis key that has been reserved for it. */
export class RedisWakeUps {
  /** The ID of this process's channel. Its queue entries contain it. */
  readonly channelId = randomBytes(16).toString('hex');
  /** The waits by owner. */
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
      for (const { wakeSignal, request } of this.#waits.values()) {
        if (cause !== undefined) request.onStatus({ kind: 'unreachable', cause });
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

  /** Tracks a waiting request, and returns the signal that wakes it. */
  add(request: AcquireRequest): WakeSignal {
    const wakeSignal = new WakeSignal();
    this.#waits.set(request.owner, { wakeSignal, request });
    return wakeSignal;
  }

  /** Keeps the owner of a failed request until it gives up, so that its reservation is not declined before a retry. */
  forgetOnAbort({ owner, signal }: AcquireRequest): void {
    if (signal.aborted) this.forget(owner);
    else onAbort(signal, () => this.forget(owner));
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

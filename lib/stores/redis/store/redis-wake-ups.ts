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

/** Dispatches this process's wake-up messages, which name an owner and the lock that is reserved for it. */
export class RedisWakeUps {
  readonly channelId = randomBytes(16).toString('hex');
  readonly #waits = new KeyMap<Wait>();

  constructor(
    private readonly subscriptions: Subscriptions,
    /** Called for a reservation whose owner no longer waits. */
    private readonly onUnwanted: (lock: string, owner: string) => void,
    /** Called when pub/sub fails. Returns the request connection's error, if that is down too. */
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

  subscribe(prefix: string): Promise<void> {
    return this.subscriptions.open(prefix + this.channelId, {
      onMessage: (message) => this.#receive(message),
      // A waiter whose turn came while the process was unsubscribed was dropped from the queue, and must rejoin it.
      onSubscribed: () => {
        for (const { wakeSignal } of this.#waits.values()) wakeSignal.notify();
      },
    });
  }

  add(request: AcquireRequest): WakeSignal {
    const wakeSignal = new WakeSignal();
    this.#waits.set(request.owner, { wakeSignal, request });
    return wakeSignal;
  }

  /** Keeps the owner of a failed request, so that its reservation is not declined before a retry. */
  forgetOnAbort({ owner, signal }: AcquireRequest): void {
    if (signal.aborted) this.forget(owner);
    else onAbort(signal, () => this.forget(owner));
  }

  forget(owner: string): void {
    this.#waits.delete(owner);
  }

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

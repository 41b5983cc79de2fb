import { AsyncResource } from 'node:async_hooks';
import type { LockService, LockStore } from '../../../lib/index.js';
import type { Clock, StoreHold } from '../../../lib/stores/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { fakeLockService, manualClock } from '../../../lib/testing/index.js';

/** The network between one process and the store. Requests take effect at once; only replies are affected. */
export interface Network {
  /** The delay of each reply to an acquisition, in ms. */
  readonly acquireDelay?: number;
  /** Decides when the reply to a renewal arrives, in ms. A lost reply times out after that delay. */
  readonly renewalReply?: (ttl: number) => { readonly delay: number; readonly lost?: boolean };
}

/** The state of a call. It is empty while the call is pending. */
export interface Outcome<T> {
  value?: T;
  error?: unknown;
  settledAt?: number;
}

/** Processes that share a memory store and run in virtual time. */
export class VirtualFleet {
  readonly clock = manualClock();
  readonly store = memoryStore({ clock: this.clock });

  /** Starts a process. */
  start(store: LockStore = this.store): LockService {
    const clock: Clock = {
      now: () => this.clock.now(),
      // Like a real timer, the callback runs in the async context that scheduled it.
      after: (delay, callback) => this.clock.after(delay, AsyncResource.bind(callback)),
    };
    return fakeLockService({ store, clock });
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.clock.after(ms, resolve));
  }

  /** Moves the time on without firing a timer, as code that blocks the event loop does. */
  block(ms: number): void {
    const now = this.clock.now.bind(this.clock);
    this.clock.now = () => now() + ms;
  }

  /** Records how and when a call settles, so that a test can advance the clock without awaiting it. */
  track<T>(call: Promise<T>): Outcome<T> {
    const outcome: Outcome<T> = {};
    call.then(
      (value) => Object.assign(outcome, { value, settledAt: this.clock.now() }),
      (error: unknown) => Object.assign(outcome, { error, settledAt: this.clock.now() }),
    );
    return outcome;
  }

  /** Makes another process hold `key` for `ms` from now. */
  async occupy(key: string, ms: number): Promise<void> {
    const lock = await this.start().acquire(key);
    this.clock.after(ms, () => void lock.release());
  }

  /** Returns the shared store with some methods replaced. */
  wrapStore(overrides: Partial<LockStore>): LockStore {
    const { store } = this;
    return {
      name: store.name,
      guarantees: store.guarantees,
      modes: store.modes,
      open: () => store.open(),
      acquire: (request) => store.acquire(request),
      renew: (requests) => store.renew!(requests),
      abandon: (key, owner) => store.abandon(key, owner),
      inspect: (key) => store.inspect(key),
      forceRelease: (...args) => store.forceRelease(...args),
      // Other processes still use it.
      close: async () => undefined,
      ...overrides,
    };
  }

  /** Returns the shared store as a client sees it: `validUntil` changes only when a reply arrives. */
  remoteStore({ acquireDelay = 0, renewalReply = () => ({ delay: 0 }) }: Network): LockStore {
    const serverHolds = new WeakMap<StoreHold, StoreHold>();
    return this.wrapStore({
      acquire: async (request) => {
        const result = await this.store.acquire(request);
        if (acquireDelay > 0) await this.sleep(acquireDelay);
        if (!result.acquired) return result;
        const { key, owner, fence, validUntil } = result.hold;
        const hold = { key, owner, fence, validUntil, release: () => result.hold.release() };
        serverHolds.set(hold, result.hold);
        return { acquired: true, hold };
      },
      renew: (requests) =>
        Promise.all(
          requests.map(async ({ hold, ttl }) => {
            const serverHold = serverHolds.get(hold)!;
            const [outcome] = await this.store.renew!([{ hold: serverHold, ttl }]);
            const { validUntil } = serverHold;
            const { delay, lost } = renewalReply(ttl);
            await this.sleep(delay);
            if (lost) return 'unknown';
            Object.assign(hold, { validUntil });
            return outcome!;
          }),
        ),
    });
  }
}

import type { Clock, LockStore } from '../../lib/core/contract/index.js';
import { DEFAULT_HAND_OFF } from '../../lib/core/engine/holding/hand-off.js';
import type { Hold } from '../../lib/core/engine/holding/hold.js';
import { LockEngine } from '../../lib/core/engine/lock-engine.js';
import type { LockRequest } from '../../lib/core/engine/calls/lock-request.js';

/** What a call asks for unless a test says otherwise. Times in ms. */
export const REQUEST = {
  ttl: 10_000,
  renew: true,
  wait: 5_000,
  maxHold: Infinity,
  minHold: 0,
  maxWaiters: Infinity,
  handOff: true,
};

/** An engine over one store, as a process of an application has it. */
export class TestEngine {
  readonly engine: LockEngine;
  readonly #backend;

  constructor(
    readonly store: LockStore,
    clock?: Clock,
  ) {
    const stores = new Map([['default', store]]);
    this.engine = new LockEngine({ stores, label: 'test', handOff: DEFAULT_HAND_OFF, clock });
    this.#backend = this.engine.backend('default', 'test');
  }

  acquire(key: string, options: Partial<LockRequest> = {}): Promise<Hold> {
    return this.engine.acquire(this.#backend, { ...REQUEST, ...options, key });
  }

  async close(): Promise<void> {
    await this.engine.close(0);
  }
}

/** Returns what `guardTxn()` needs of a lock. */
export function asLock(hold: Hold) {
  return { keys: [hold.key], fencingToken: hold.fencingToken, throwIfLost: () => hold.throwIfLost() };
}

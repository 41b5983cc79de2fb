import type { Clock, LockStore } from '../../core/contract/index.js';
import type { Backend } from '../../core/engine/backend.js';
import { DEFAULT_HAND_OFF, type HandOffLimits } from '../../core/engine/hand-off.js';
import type { Hold } from '../../core/engine/hold.js';
import { LockEngine } from '../../core/engine/lock.engine.js';
import type { LockEvents } from '../../core/engine/lock.events.js';
import type { BodyCall, LockRequest } from '../../core/engine/lock.request.js';
import type { Lock } from '../../core/engine/lock.js';
import { observed, type ObservedStore } from './wrapped-stores.js';

export interface ProcessOptions {
  readonly label?: string;
  readonly handOff?: HandOffLimits;
  readonly clock?: Clock;
}

export type RequestOptions = Partial<Omit<LockRequest, 'key'>>;
type CallOptions<T> = RequestOptions &
  Partial<BodyCall<T>['options']> &
  Pick<BodyCall<T>, 'onContended' | 'bodySignal'>;

/** An engine over a store of its own: what a process of an application is. */
export class EngineProcess {
  readonly store: ObservedStore;
  readonly engine: LockEngine;
  readonly lost: LockEvents['lost'][] = [];
  readonly #backend: Backend;
  readonly #defaults: Omit<LockRequest, 'key' | 'handOff'>;

  constructor(
    store: LockStore,
    timeScale: number,
    { label = 'engine', handOff = DEFAULT_HAND_OFF, clock }: ProcessOptions = {},
  ) {
    this.store = observed(store);
    this.engine = new LockEngine({ stores: new Map([['default', this.store]]), label, handOff, clock });
    this.engine.events.on('lost', (event) => void this.lost.push(event));
    this.#backend = this.engine.backend('default', 'conformance');
    const [ttl, wait] = [10_000 * timeScale, 5_000 * timeScale];
    this.#defaults = { ttl, wait, renew: true, maxHold: Infinity, minHold: 0, maxWaiters: Infinity };
  }

  acquire(key: string, options: RequestOptions = {}): Promise<Hold> {
    return this.engine.acquire(this.#backend, { ...this.#defaults, handOff: true, ...options, key });
  }

  run<T>(
    keys: string | readonly string[],
    body: (lock: Lock) => T | Promise<T>,
    options: CallOptions<T> = {},
  ): Promise<T> {
    const { onLost = 'report', reentrant = false, onContended, signal, bodySignal, ...request } = options;
    const call: BodyCall<T> = {
      backend: this.#backend,
      keys: typeof keys === 'string' ? [keys] : keys,
      options: { ...this.#defaults, ...request, reentrant, onLost, enabled: true },
      onContended,
      signal,
      bodySignal,
    };
    return this.engine.run(call, body);
  }

  forceRelease(key: string): Promise<boolean> {
    return this.engine.forceRelease(this.#backend, key);
  }

  waiters(key: string): number {
    return this.engine.localWaiters(this.#backend, key);
  }
}

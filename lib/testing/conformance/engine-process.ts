import type { LockStore } from '../../core/contract/index.js';
import type { Backend } from '../../core/engine/backend/backend.js';
import type { BodyCall, LockRequest } from '../../core/engine/calls/lock-request.js';
import { DEFAULT_HAND_OFF } from '../../core/engine/holding/hand-off.js';
import type { Hold } from '../../core/engine/holding/hold.js';
import type { Lock } from '../../core/engine/holding/lock.js';
import { LockEngine } from '../../core/engine/lock-engine.js';
import type { LockEvents } from '../../core/engine/reporting/lock-events.js';

/** Longer than any test. */
export const LONG_TTL_MS = 120_000;
const WAIT_MS = 30_000;

export interface ProcessOptions {
  readonly label?: string;
}

type RequestOptions = Partial<Omit<LockRequest, 'key'>>;
type CallOptions<T> = Pick<RequestOptions, 'wait'> & Pick<BodyCall<T>, 'onContended'>;

/** An engine with its own store, which represents one application process. */
export class EngineProcess {
  readonly store: LockStore;
  readonly engine: LockEngine;
  readonly lost: LockEvents['lost'][] = [];
  readonly #backend: Backend;
  readonly #defaults: Omit<LockRequest, 'key' | 'handOff'>;

  constructor(store: LockStore, timeScale: number, { label = 'engine' }: ProcessOptions = {}) {
    this.store = store;
    this.engine = new LockEngine({ stores: new Map([['default', this.store]]), label, handOff: DEFAULT_HAND_OFF });
    this.engine.events.on('lost', (event) => void this.lost.push(event));
    this.#backend = this.engine.backend('default', 'conformance');
    this.#defaults = {
      ttl: LONG_TTL_MS * timeScale,
      wait: WAIT_MS * timeScale,
      renew: true,
      maxHold: Infinity,
      minHold: 0,
      maxWaiters: Infinity,
    };
  }

  acquire(key: string, options: RequestOptions = {}): Promise<Hold> {
    return this.engine.acquire(this.#backend, { ...this.#defaults, handOff: true, ...options, key });
  }

  run<T>(
    keys: string | readonly string[],
    body: (lock: Lock) => T | Promise<T>,
    options: CallOptions<T> = {},
  ): Promise<T> {
    const { onContended, ...request } = options;
    const call: BodyCall<T> = {
      backend: this.#backend,
      keys: typeof keys === 'string' ? [keys] : keys,
      options: {
        ...this.#defaults,
        ...request,
        reentrant: false,
        onLost: 'report',
        ignoreTransaction: true,
        enabled: true,
      },
      onContended,
    };
    return this.engine.run(call, body);
  }
}

import type { AcquireRequest, AcquireResult, LockStore, StoreGuarantees, StoreHold } from '../core/contract/index.js';
import type { MemoryStore } from '../stores/memory/memory.store.js';

/** How a store fails that a test has made unavailable. */
export interface OutageOptions {
  /** `true`: calls try again until their `wait` is over, as in a real outage. `false`: they fail at once. Default `false`. */
  readonly retry?: boolean;
}

/** Called with what the code under test does in its store. */
export interface StoreObserver {
  /** A key was requested that is taken. */
  onRefused(key: string): void;
  onGranted(hold: StoreHold, label: string): void;
}

/** The memory store, as a server that may be unavailable. */
export class TestStore implements LockStore {
  readonly name;
  readonly modes;

  /** Its signal has aborted during an outage. */
  #line = new AbortController();

  constructor(
    private readonly memory: MemoryStore,
    private readonly observer: StoreObserver,
    readonly guarantees: StoreGuarantees,
  ) {
    this.name = memory.name;
    this.modes = memory.modes;
  }

  readonly open: LockStore['open'] = () => this.#pass(() => this.memory.open());
  readonly abandon: LockStore['abandon'] = (...args) => this.#pass(() => this.memory.abandon(...args));
  readonly renew: NonNullable<LockStore['renew']> = (requests) => this.#pass(() => this.memory.renew(requests));
  readonly inspect: LockStore['inspect'] = (key) => this.#pass(() => this.memory.inspect(key));
  readonly list: NonNullable<LockStore['list']> = (request) => this.#pass(() => this.memory.list(request));
  readonly forceRelease: LockStore['forceRelease'] = (key) => this.#pass(() => this.memory.forceRelease(key));
  /** Other modules may use the same store. */
  readonly close: LockStore['close'] = () => Promise.resolve();

  acquire(request: AcquireRequest): Promise<AcquireResult> {
    return this.#pass(async () => {
      const { key, owner, label, mode, ttl, wait } = request;
      const holder = this.memory.look(key)?.owner;
      const answer = this.memory.acquire({
        ...{ key, owner, label, mode, ttl, wait },
        // A request that is not to wait is answered before an outage can begin.
        signal: wait ? AbortSignal.any([request.signal, this.#line.signal]) : request.signal,
        onStatus: (status) => request.onStatus(status),
      });
      if (holder !== undefined && holder !== owner) this.observer.onRefused(key);
      const result = await answer;
      if (!result.acquired) return result;
      const { hold } = result;
      const release = hold.release.bind(hold);
      hold.release = () => this.#pass(release);
      this.observer.onGranted(hold, label);
      return result;
    });
  }

  beginOutage({ retry = false }: OutageOptions): void {
    this.endOutage();
    this.#line.abort(Object.assign(new Error('the test has made the store unavailable'), { retryable: retry }));
  }

  endOutage(): void {
    if (this.#line.signal.aborted) this.#line = new AbortController();
  }

  /** Does `work` if the store can be reached, and rejects if not. */
  async #pass<T>(work: () => Promise<T>): Promise<T> {
    this.#line.signal.throwIfAborted();
    return work();
  }
}

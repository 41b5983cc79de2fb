import type {
  AcquireRequest,
  AcquireResult,
  LockStore,
  StoreGuarantees,
  StoreHold,
  TransferRequest,
} from '../core/contract/index.js';
import type { MemoryStore } from '../stores/memory/memory-store.js';

/** The options of a simulated outage. */
export interface OutageOptions {
  /**
   * Whether calls retry until their `wait` expires, as in a real outage, instead of failing at once. Default `false`.
   */
  readonly retry?: boolean;
}

/** Receives the outcome of each acquisition by the code under test. */
export interface StoreObserver {
  /** Called when the requested key is held by another owner. */
  onRefused(key: string): void;
  onGranted(hold: StoreHold, label: string): void;
}

/** A wrapper around the memory store that can simulate outages. */
export class TestStore implements LockStore {
  readonly name;
  readonly modes;

  /** Aborted for the duration of an outage. */
  #outage = new AbortController();

  constructor(
    private readonly memory: MemoryStore,
    private readonly observer: StoreObserver,
    readonly guarantees: StoreGuarantees,
  ) {
    this.name = memory.name;
    this.modes = memory.modes;
  }

  readonly open: LockStore['open'] = () => this.#ifAvailable(() => this.memory.open());
  readonly abandon: LockStore['abandon'] = (...args) => this.#ifAvailable(() => this.memory.abandon(...args));
  readonly renew: NonNullable<LockStore['renew']> = (requests) => this.#ifAvailable(() => this.memory.renew(requests));
  readonly inspect: LockStore['inspect'] = (key) => this.#ifAvailable(() => this.memory.inspect(key));
  readonly list: NonNullable<LockStore['list']> = (request) => this.#ifAvailable(() => this.memory.list(request));
  readonly forceRelease: LockStore['forceRelease'] = (key) => this.#ifAvailable(() => this.memory.forceRelease(key));
  /** Does nothing, because other modules may share the store. */
  readonly close: LockStore['close'] = () => Promise.resolve();

  acquire(request: AcquireRequest): Promise<AcquireResult> {
    return this.#ifAvailable(async () => {
      const { key, owner, label, mode, ttl, wait } = request;
      const holder = this.memory.inspectSync(key)?.owner;
      const pending = this.memory.acquire({
        ...{ key, owner, label, mode, ttl, wait },
        // A request that does not wait completes synchronously, so no outage can interrupt it.
        signal: wait ? AbortSignal.any([request.signal, this.#outage.signal]) : request.signal,
        onStatus: (status) => request.onStatus(status),
      });
      if (holder !== undefined && holder !== owner) this.observer.onRefused(key);
      const result = await pending;
      if (!result.acquired) return result;
      const { hold } = result;
      const release = hold.release.bind(hold);
      hold.release = () => this.#ifAvailable(release);
      this.observer.onGranted(hold, label);
      return result;
    });
  }

  async transfer(request: TransferRequest): Promise<StoreHold | undefined> {
    const hold = await this.#ifAvailable(() => this.memory.transfer(request));
    if (hold !== undefined) this.#observe(hold, request.label);
    return hold;
  }

  beginOutage({ retry = false }: OutageOptions): void {
    this.endOutage();
    this.#outage.abort(Object.assign(new Error('the test has made the store unavailable'), { retryable: retry }));
  }

  endOutage(): void {
    if (this.#outage.signal.aborted) this.#outage = new AbortController();
  }

  #observe(hold: StoreHold, label: string): void {
    const release = hold.release.bind(hold);
    hold.release = () => this.#ifAvailable(release);
    this.observer.onGranted(hold, label);
  }

  /** Runs `work`, or rejects during an outage. */
  async #ifAvailable<T>(work: () => Promise<T>): Promise<T> {
    this.#outage.signal.throwIfAborted();
    return work();
  }
}

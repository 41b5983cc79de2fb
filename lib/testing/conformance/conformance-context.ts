import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  EXCLUSIVE,
  type AcquireRequest,
  type AcquireResult,
  type LockStore,
  type RenewOutcome,
  type StoreHold,
} from '../../core/contract/index.js';
import { ownerToken } from '../../core/engine/backend/owner-token.js';
import type { StoreConformance } from './conformance-options.js';
import { EngineProcess, LONG_TTL_MS, type ProcessOptions } from './engine-process.js';

type RequestOptions = Partial<Omit<AcquireRequest, 'key'>>;

/** A tuple for small counts, so that tests can destructure it. */
type Several<T, N extends number> = N extends 2 ? [T, T] : N extends 3 ? [T, T, T] : N extends 4 ? [T, T, T, T] : T[];

interface StartOptions extends ProcessOptions {
  readonly open?: boolean;
  readonly store?: LockStore;
}

/** Detects hangs, and is not a performance limit. */
const TIMEOUT_MS = 20_000;
/** Outlasts a stall of the test's process or of the server on a busy machine. */
const COMMAND_TIMEOUT_MS = 10_000;
/** Short, because a test that injects a fault waits for its requests to time out. */
const FAULT_COMMAND_TIMEOUT_MS = 2_000;
const DEFAULT_RETRY_MS = 50;

let keys = 0;

/** The helpers and resources of one test. Durations are multiplied by the store's time scale. */
export class ConformanceContext {
  readonly #cleanUps: (() => unknown)[] = [];
  readonly #timeScale: number;
  readonly commandTimeout: number;

  constructor(
    private readonly options: StoreConformance,
    injectsFault: boolean,
  ) {
    this.#timeScale = options.timeScale ?? 1;
    this.commandTimeout = this.ms(injectsFault ? FAULT_COMMAND_TIMEOUT_MS : COMMAND_TIMEOUT_MS);
  }

  /** A ttl that a test can wait out, and that survives a stall of one second between two renewals. */
  get shortTtl(): number {
    return this.options.sessionTime ?? this.ms(2_500);
  }

  /** Outlasts the test, so that expiry cannot hide a missing release. */
  get longTtl(): number {
    return this.ms(LONG_TTL_MS);
  }

  ms(duration: number): number {
    return duration * this.#timeScale;
  }

  sleep(duration: number): Promise<void> {
    return sleep(this.ms(duration));
  }

  key(): string {
    return `key:${process.pid}:${Date.now().toString(36)}:${(keys += 1)}`;
  }

  adopt(created: LockStore): LockStore {
    const store = waitingStore(created);
    this.onEnd(() => store.close());
    return store;
  }

  async unopened(): Promise<LockStore> {
    return this.adopt(await this.options.createStore(this.commandTimeout));
  }

  async store(): Promise<LockStore> {
    const store = await this.unopened();
    await store.open();
    return store;
  }

  async stores<N extends number>(count: N): Promise<Several<LockStore, N>> {
    return (await Promise.all(Array.from({ length: count }, () => this.store()))) as Several<LockStore, N>;
  }

  async process({ open = true, store, ...options }: StartOptions = {}): Promise<EngineProcess> {
    store ??= await this.options.createStore(this.commandTimeout);
    const started = new EngineProcess(store, this.#timeScale, options);
    this.onEnd(() => started.engine.close(0));
    if (open) await started.engine.open();
    return started;
  }

  async processes<N extends number>(count: N): Promise<Several<EngineProcess, N>> {
    return (await Promise.all(Array.from({ length: count }, () => this.process()))) as Several<EngineProcess, N>;
  }

  request(key: string, options: RequestOptions = {}): AcquireRequest {
    return {
      key,
      owner: ownerToken(),
      label: 'conformance',
      mode: EXCLUSIVE,
      ttl: this.longTtl,
      wait: false,
      signal: new AbortController().signal,
      onStatus: () => undefined,
      ...options,
    };
  }

  async attempt(store: LockStore, key: string, options?: RequestOptions): Promise<StoreHold | undefined> {
    const result = await store.acquire(this.request(key, options));
    return result.acquired ? result.hold : undefined;
  }

  async take(store: LockStore, key: string, options?: RequestOptions): Promise<StoreHold> {
    const hold = await this.attempt(store, key, options);
    assert.ok(hold, `"${key.slice(0, 100)}" should have been free`);
    return hold;
  }

  async transfer(
    store: LockStore,
    { key, owner: from }: StoreHold,
    ttl = this.longTtl,
  ): Promise<StoreHold | undefined> {
    return store.transfer?.({ key, from, owner: ownerToken(), label: 'conformance', ttl });
  }

  async renew(store: LockStore, hold: StoreHold, ttl = this.longTtl): Promise<RenewOutcome | undefined> {
    return (await store.renew?.([{ hold, ttl }]))?.[0];
  }

  /** Shortens a lease and lets it expire. Acquiring with so short a ttl could fail on a slow machine. */
  async expire(store: LockStore, hold: StoreHold): Promise<StoreHold> {
    await this.renew(store, hold, this.ms(100));
    await this.sleep(200);
    return hold;
  }

  async getsKey(store: LockStore, key: string, options?: RequestOptions): Promise<boolean> {
    return (await this.attempt(store, key, options).catch(() => undefined)) !== undefined;
  }

  async isTaken(store: LockStore, key: string): Promise<boolean> {
    const hold = await this.attempt(store, key);
    await hold?.release();
    return hold === undefined;
  }

  /** Resolves when the store reports that the request is queued. */
  async queue(store: LockStore, key: string, options?: RequestOptions): Promise<Queued> {
    const { promise: contended, resolve: onContended }: PromiseWithResolvers<void> = Promise.withResolvers();
    const onStatus: AcquireRequest['onStatus'] = (status) => {
      if (status.kind === 'contended' && status.queued !== false) onContended();
    };
    const queued = new Queued(store, this.request(key, { ...options, wait: true, onStatus }));
    this.onEnd(() => queued.abort());
    await this.completes(contended, 'the store to report that the request is queued');
    return queued;
  }

  async queueAll(stores: readonly LockStore[], key: string): Promise<Queued[]> {
    const queue: Queued[] = [];
    for (const store of stores) queue.push(await this.queue(store, key));
    return queue;
  }

  /** Gives a wrong grant time to arrive. A stall cannot make it fail. */
  async stillWaiting(...waiters: readonly Queued[]): Promise<void> {
    await this.sleep(50);
    for (const { outcome } of waiters) assert.equal(outcome, 'waiting');
  }

  async completes<T>(promise: Promise<T>, what: string, duration = TIMEOUT_MS): Promise<T> {
    const controller = new AbortController();
    const timeout = sleep(this.ms(duration), undefined, { signal: controller.signal }).then(
      () => assert.fail(`timed out after ${this.ms(duration)} ms waiting for ${what}`),
      () => new Promise<never>(() => undefined),
    );
    try {
      return await Promise.race([promise, timeout]);
    } finally {
      controller.abort();
    }
  }

  async eventually(condition: () => boolean | Promise<boolean>, what: string): Promise<void> {
    const timeout = this.ms(TIMEOUT_MS);
    const deadline = performance.now() + timeout;
    while (!(await condition())) {
      assert.ok(performance.now() < deadline, `timed out after ${timeout} ms waiting for ${what}`);
      await sleep(10);
    }
  }

  /** Resolves at once for a store that does not count its waiters. */
  waiters(store: LockStore, key: string, count: number): Promise<void> {
    return this.eventually(async () => ((await store.inspect(key))?.waiters ?? count) === count, `${count} waiters`);
  }

  onEnd(cleanUp: () => unknown): void {
    this.#cleanUps.push(cleanUp);
  }

  async end(): Promise<void> {
    for (const cleanUp of this.#cleanUps.reverse()) await cleanUp();
  }
}

/** An acquisition that waits in the store. */
export class Queued {
  readonly #controller = new AbortController();
  readonly #result: Promise<AcquireResult>;
  outcome: 'waiting' | 'granted' | 'ended' = 'waiting';

  constructor(
    private readonly store: LockStore,
    readonly request: Omit<AcquireRequest, 'signal'>,
  ) {
    this.#result = store.acquire({ ...request, signal: this.#controller.signal });
    this.#result.then(
      ({ acquired }) => (this.outcome = acquired ? 'granted' : 'ended'),
      () => (this.outcome = 'ended'),
    );
  }

  async hold(): Promise<StoreHold> {
    const result = await this.#result;
    assert.ok(result.acquired, `a waiting acquisition of "${this.request.key}" was refused`);
    return result.hold;
  }

  settled(): Promise<StoreHold | undefined> {
    return this.hold().catch(() => undefined);
  }

  abort(): void {
    this.#controller.abort(new Error('the wait was aborted'));
  }

  /** Aborts the wait and abandons the key, as the engine does when its last waiter leaves. */
  async leave(): Promise<void> {
    this.abort();
    await this.settled();
    await this.store.abandon(this.request.key, this.request.owner);
  }
}

/** Makes `acquire()` honour `wait`, by polling if the store leaves waiting to the engine. */
function waitingStore(store: LockStore): LockStore {
  const closing = new AbortController();
  return withMembers(store, {
    async acquire(request: AcquireRequest): Promise<AcquireResult> {
      for (;;) {
        const result = await store.acquire(request);
        if (result.acquired || !request.wait) return result;
        const signal = AbortSignal.any([request.signal, closing.signal]);
        request.onStatus({ kind: 'contended', holder: result.holder });
        await sleep(result.retryIn ?? DEFAULT_RETRY_MS, undefined, { signal });
      }
    },
    close(): Promise<void> {
      closing.abort(new Error('the store was closed'));
      return store.close();
    },
  });
}

function withMembers(store: LockStore, members: Partial<LockStore>): LockStore {
  return new Proxy(store, {
    get(target, name) {
      if (name in members) return Reflect.get(members, name) as unknown;
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === 'function' ? (value.bind(target) as unknown) : value;
    },
  });
}

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { EXCLUSIVE, type AcquireRequest, type LockStore, type StoreHold } from '../../core/contract/index.js';
import { ownerToken } from '../../core/engine/owner-token.js';
import type { StoreConformance } from './conformance.options.js';
import { EngineProcess, LONG_TTL, type ProcessOptions } from './engine-process.js';
import { Queued } from './queued.js';
import { waitingStore } from './waiting-store.js';

type RequestOptions = Partial<Omit<AcquireRequest, 'key'>>;

/** A tuple for the small numbers that tests take apart. */
type Several<T, N extends number> = N extends 2 ? [T, T] : N extends 3 ? [T, T, T] : N extends 4 ? [T, T, T, T] : T[];

interface StartOptions extends ProcessOptions {
  readonly open?: boolean;
  readonly store?: LockStore;
}

/** How long a test waits for something that must happen, in ms. It detects a hang and says nothing about speed. */
const TIMEOUT = 20_000;

let keys = 0;

/** The tools of one test. Its times are multiplied by the store's time scale. */
export class ConformanceContext {
  readonly #cleanUps: (() => unknown)[] = [];
  readonly timeScale: number;

  constructor(private readonly options: StoreConformance) {
    this.timeScale = options.timeScale ?? 1;
  }

  /** A ttl in ms that a test can wait out, and that survives a stall of one second between two renewals. */
  get shortTtl(): number {
    return this.options.sessionTime ?? this.ms(2_500);
  }

  /** The default ttl in ms. It outlasts the test, so that expiry cannot stand in for a release. */
  get longTtl(): number {
    return this.ms(LONG_TTL);
  }

  ms(duration: number): number {
    return duration * this.timeScale;
  }

  sleep(duration: number): Promise<void> {
    return sleep(this.ms(duration));
  }

  /** A key that no other test uses. */
  key(): string {
    return `key:${process.pid}:${Date.now().toString(36)}:${(keys += 1)}`;
  }

  async unopened(): Promise<LockStore> {
    const store = waitingStore(await this.options.createStore());
    this.onEnd(() => store.close());
    return store;
  }

  /** A process that uses the store directly. */
  async store(): Promise<LockStore> {
    const store = await this.unopened();
    await store.open();
    return store;
  }

  async stores<N extends number>(count: N): Promise<Several<LockStore, N>> {
    return (await Promise.all(Array.from({ length: count }, () => this.store()))) as Several<LockStore, N>;
  }

  /** A process that uses the store through the engine. Without `open` it connects at the first use. */
  async process({ open = true, store, ...options }: StartOptions = {}): Promise<EngineProcess> {
    const started = new EngineProcess(store ?? (await this.options.createStore()), this.timeScale, options);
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

  /** One try. */
  async attempt(store: LockStore, key: string, options?: RequestOptions): Promise<StoreHold | undefined> {
    const result = await store.acquire(this.request(key, options));
    return result.acquired ? result.hold : undefined;
  }

  /** One try that must succeed. */
  async take(store: LockStore, key: string, options?: RequestOptions): Promise<StoreHold> {
    const hold = await this.attempt(store, key, options);
    assert.ok(hold, `"${key.slice(0, 100)}" should have been free`);
    return hold;
  }

  /** Shortens a lease and waits until it has expired. Acquiring with so short a ttl could fail on a slow machine. */
  async expire(store: LockStore, hold: StoreHold): Promise<StoreHold> {
    await store.renew?.([{ hold, ttl: this.ms(100) }]);
    await this.sleep(200);
    return hold;
  }

  /** Whether one try gets the key; `false` also where the store does not answer. */
  async getsKey(store: LockStore, key: string, options?: RequestOptions): Promise<boolean> {
    return (await this.attempt(store, key, options).catch(() => undefined)) !== undefined;
  }

  /** Whether another owner is refused. */
  async isTaken(store: LockStore, key: string): Promise<boolean> {
    const hold = await this.attempt(store, key);
    await hold?.release();
    return hold === undefined;
  }

  /** Starts to wait, and resolves when the store has said that it queues. */
  async queue(store: LockStore, key: string, options?: RequestOptions): Promise<Queued> {
    let onContended: () => void = () => undefined;
    const contended = new Promise<void>((resolve) => (onContended = resolve));
    const onStatus: AcquireRequest['onStatus'] = (status) => {
      if (status.kind === 'contended' && status.queued !== false) onContended();
    };
    const queued = new Queued(store, this.request(key, { ...options, wait: true, onStatus }));
    this.onEnd(() => queued.abort());
    await this.completes(contended, 'the store to report that it waits');
    return queued;
  }

  async queueAll(stores: readonly LockStore[], key: string): Promise<Queued[]> {
    const queue: Queued[] = [];
    for (const store of stores) queue.push(await this.queue(store, key));
    return queue;
  }

  /** The promise's value, or a failure that names what was waited for. */
  async completes<T>(promise: Promise<T>, what: string, duration = TIMEOUT): Promise<T> {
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

  /** Polls until the condition is true. */
  async eventually(condition: () => boolean | Promise<boolean>, what: string, duration = TIMEOUT): Promise<void> {
    const deadline = performance.now() + this.ms(duration);
    while (!(await condition())) {
      assert.ok(performance.now() < deadline, `timed out after ${this.ms(duration)} ms waiting for ${what}`);
      await sleep(10);
    }
  }

  /** Waits until the key has `count` waiters. Resolves at once for a store that does not count them. */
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

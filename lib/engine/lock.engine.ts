import {
  EXCLUSIVE,
  systemClock,
  type Clock,
  type ListedKey,
  type ListRequest,
  type LockStore,
  type StoreInspection,
} from '../contract/index.js';
import { LockOptionsError, LockReentrancyError, LockShutdownError, LockUnavailableError } from '../errors/index.js';
import { KeyMap } from '../key-map.js';
import { checkReleased, inspected } from './check-answers.js';
import { Admission } from './admission.js';
import { Backend } from './backend.js';
import { CallChain } from './call-chain.js';
import { EngineContext } from './engine.context.js';
import { guardedTracer } from './guarded-tracer.js';
import type { Hold } from './hold.js';
import { keepAliveUntil } from './keep-alive.js';
import { KeyQueue } from './key-queue.js';
import { about, type LockEventListener, type LockEventName } from './lock.events.js';
import type { Lock } from './lock.js';
import { LockHandle } from './lock-handle.js';
import type { LockRequest } from './lock.request.js';
import type { LockTelemetrySource, LockTracer, StoreName } from './lock.telemetry.js';
import { runAdmitted, runLocked, type RunPlan } from './lock.runner.js';
import { Pause } from './pause.js';

export interface EngineOptions extends Pick<EngineContext, 'label' | 'handOff'> {
  /** At least one store, by name. */
  readonly stores: ReadonlyMap<string, LockStore>;
  readonly clock?: Clock | undefined;
}

/** Queues, leases and losses: what is the same for every store. */
export class LockEngine extends EngineContext implements LockTelemetrySource {
  readonly chain = new CallChain();

  readonly #backends: Map<string, Backend>;
  readonly #queues = new Map<Backend, KeyMap<KeyQueue>>();
  /** Of callers in modes that allow several holders: one each. */
  readonly #single = new Map<Backend, Set<KeyQueue>>();
  readonly #admissions = new Map<Backend, Admission>();
  /** A dropped handle is reported, not released: the work under its lock may still run. */
  readonly #handles = new FinalizationRegistry<Hold>((hold) => {
    if (!hold.held) return;
    this.events.emit('leaked', { ...about(hold.backend, hold.request), held: this.clock.now() - hold.acquiredAt });
  });
  readonly #shutdown = new AbortController();
  #draining = false;
  /** Lasts while something is held at the shutdown. In real time: a test's clock does not move while its application is closed. */
  readonly #drain = new Pause(systemClock);

  constructor({ stores, label, handOff, clock = systemClock }: EngineOptions) {
    super(clock, label, handOff);
    this.#backends = new Map([...stores].map(([name, store]) => [name, new Backend(name, store, this.events)]));
    for (const backend of this.#backends.values()) {
      this.#queues.set(backend, new KeyMap());
      const { capacity } = backend.store;
      if (capacity !== undefined) this.#admissions.set(backend, new Admission(clock, backend, capacity));
    }
  }

  /** @throws LockOptionsError when no store has that name */
  backend(name: string, place: string): Backend {
    const backend = this.#backends.get(name);
    if (backend !== undefined) return backend;
    const known = [...this.#backends.keys()].map((known) => `"${known}"`).join(', ');
    throw new LockOptionsError(`${place}: there is no store "${name}"; the module has ${known}.`);
  }

  get stores(): readonly StoreName[] {
    return [...this.#backends.values()].map(({ name, store }) => ({ name, backend: store.name }));
  }

  on<E extends LockEventName>(event: E, listener: LockEventListener<E>): () => void {
    return this.events.on(event, listener);
  }

  trace(tracer: LockTracer): void {
    this.tracer = guardedTracer(tracer, (error) => this.events.onError?.(error, 'tracer'));
  }

  /** How many keys this process holds or waits for. */
  get queueCount(): number {
    return [...this.#allQueues()].length;
  }

  /** Opens all stores, or closes those that it has opened and throws. */
  async open(): Promise<void> {
    const opened = await Promise.allSettled([...this.#backends.values()].map((backend) => backend.open()));
    const failure = opened.find((result) => result.status === 'rejected');
    if (failure === undefined) return;
    await this.close(0);
    throw failure.reason;
  }

  /** Aborts when the application begins to shut down. */
  get shuttingDown(): AbortSignal {
    return this.#shutdown.signal;
  }

  /** Takes a key, waiting as the request says. */
  acquire(backend: Backend, request: LockRequest): Promise<Hold> {
    const own = this.chain.holdOf(backend, request.key);
    if (own !== undefined) {
      const wantsMore = (own.request.mode ?? EXCLUSIVE).limit > (request.mode ?? EXCLUSIVE).limit;
      return Promise.reject(new LockReentrancyError(request.key, wantsMore));
    }
    // What runs under a lock may finish its work with the further locks that it needs.
    const nested = this.chain.holds;
    if (this.#draining && !nested) return Promise.reject(new LockShutdownError(request.key));
    return this.#queue(backend, request).acquire(request, nested);
  }

  /** Like {@link acquire}, for a caller who releases the lock by its handle. */
  async acquireHandle(backend: Backend, request: LockRequest): Promise<LockHandle> {
    const hold = await this.acquire(backend, request);
    const handle = new LockHandle(hold);
    this.#handles.register(handle, hold);
    return handle;
  }

  /** @throws LockUnavailableError when the store did not answer */
  inspect(backend: Backend, key: string): Promise<StoreInspection | undefined> {
    return this.#ask(backend, key, () => inspected(backend.store, key));
  }

  /** The keys that are held now. @throws LockUnavailableError when the store did not answer */
  list(backend: Backend, request: ListRequest): Promise<readonly ListedKey[]> {
    return this.#ask(backend, `${request.prefix}*`, async () => (await backend.store.list?.(request)) ?? []);
  }

  /** @throws LockUnavailableError when the store did not answer */
  forceRelease(backend: Backend, key: string): Promise<boolean> {
    return this.#ask(backend, key, async () => {
      const before = new Set(this.#queuesOf(backend, key).map(({ storeHold }) => storeHold));
      const released = checkReleased(backend.store, 'forceRelease()', await backend.store.forceRelease(key));
      for (const queue of this.#queuesOf(backend, key)) queue.onForceRelease(before);
      return released;
    });
  }

  /** How many callers of this process wait for the key. */
  localWaiters(backend: Backend, key: string): number {
    return this.#queuesOf(backend, key).reduce((sum, { waiters }) => sum + waiters, 0);
  }

  /** Runs a body under its keys, and answers as `withLock()` does. */
  run<T>(plan: RunPlan<T>, body: (lock: Lock) => T | Promise<T>): Promise<T> {
    const admission = plan.keys.length > 1 ? this.#admissions.get(plan.backend) : undefined;
    return admission === undefined ? runLocked(this, plan, body) : runAdmitted(this, admission, plan, body);
  }

  /** Takes no new locks, lets running bodies finish for up to `timeout` ms, then ends what is left and closes the stores. */
  close(timeout: number): Promise<void> {
    return keepAliveUntil(this.#close(timeout));
  }

  async #close(timeout: number): Promise<void> {
    await this.drain(timeout);
    // What was sent may still win: it is released before the store is closed.
    await this.pending.ended();
    await this.cleaner.close();
    this.watchdog.close();
    await Promise.allSettled([...this.#backends.values()].map((backend) => backend.close()));
  }

  /** The first half of {@link close}: afterwards nothing is held, and nobody waits. */
  async drain(timeout: number): Promise<void> {
    this.#draining = true;
    this.#shutdown.abort(new LockShutdownError());
    for (const admission of this.#admissions.values()) admission.close();
    for (const queue of this.#allQueues()) queue.refuseAll({ nested: false });
    if (this.holds.length > 0 && timeout > 0) {
      this.#drain.begin();
      await this.#drain.last(timeout);
    }
    // A listener of one loss may release another lock: take the first that is left each time.
    for (let hold = this.holds.head; hold !== undefined; hold = this.holds.head) {
      hold.cutShort('the application shut down while it was held');
    }
    for (const queue of this.#allQueues()) queue.refuseAll();
  }

  override forget(hold: Hold): void {
    super.forget(hold);
    if (this.holds.length === 0) this.#drain.end();
  }

  async #ask<T>(backend: Backend, key: string, question: () => Promise<T>): Promise<T> {
    try {
      if (!backend.isOpen) await backend.open();
      return await question();
    } catch (cause) {
      throw new LockUnavailableError(`Could not inspect or release "${key}": ${backend.failure(cause)}`, {
        key,
        cause,
      });
    }
  }

  *#allQueues(): Generator<KeyQueue> {
    for (const queues of this.#queues.values()) yield* queues.values();
    for (const queues of this.#single.values()) yield* queues;
  }

  /** Those of one key. */
  #queuesOf(backend: Backend, key: string): KeyQueue[] {
    const exclusive = this.#queues.get(backend)?.get(key);
    const others = [...(this.#single.get(backend) ?? [])].filter((queue) => queue.key === key);
    return exclusive === undefined ? others : [exclusive, ...others];
  }

  #queue(backend: Backend, request: LockRequest): KeyQueue {
    const { key, mode = EXCLUSIVE } = request;
    if (mode.limit > 1) return this.#queueOfOne(backend, request);
    const queues = this.#queues.get(backend) as KeyMap<KeyQueue>;
    let queue = queues.get(key);
    if (queue === undefined) {
      queue = new KeyQueue(this, backend, key, queues);
      queues.set(key, queue);
    }
    return queue;
  }

  #queueOfOne(backend: Backend, { key, mode, maxWaiters }: LockRequest): KeyQueue {
    const queues = this.#single.get(backend) ?? new Set();
    this.#single.set(backend, queues);
    const ahead = maxWaiters === Infinity ? 0 : this.localWaiters(backend, key);
    const queue: KeyQueue = new KeyQueue(this, backend, key, { delete: () => queues.delete(queue) }, mode, ahead);
    queues.add(queue);
    return queue;
  }
}

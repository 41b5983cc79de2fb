import type { AcquireRequest, AcquireResult, LockMode, QueueStatus, StoreHold } from '../contract/index.js';
import { checkAcquired, renewed } from './check-answers.js';
import type { Backend } from './backend.js';
import type { EngineContext } from './engine.context.js';
import type { KeyQueue } from './key-queue.js';
import type { LockRequest } from './lock.request.js';
import { onAbort } from './cancellation.js';
import { ownerToken } from './owner-token.js';
import { Pause } from './pause.js';

const SHORTEST_PAUSE = 1;
const LONGEST_PAUSE = 500;
const AFTER_FAILURE = 20;
const AFTER_REFUSAL = 50;
const OPEN_FOR_ONE_TRY = 1_000;

type Refusal = Extract<AcquireResult, { acquired: false }>;

/** The same for each try. What most tries do not need is made for a store that asks for it. */
class StoreRequest implements AcquireRequest {
  ttl = 0;
  wait = false;

  constructor(
    readonly key: string,
    readonly owner: string,
    readonly mode: LockMode,
    readonly label: string,
    private readonly acquirer: Acquirer,
  ) {}

  get onStatus(): (status: QueueStatus) => void {
    return (status) => this.acquirer.onStatus(status);
  }

  get signal(): AbortSignal {
    return this.acquirer.signal;
  }
}

/** One acquisition of a key in the store, for as long as any caller of this process waits for it. */
export class Acquirer {
  #request: StoreRequest;
  #controller: AbortController | undefined;
  readonly #pause: Pause;
  stopped = false;
  /** Whether the store may have an entry of this owner. */
  #dirty = false;
  /** In a row. */
  #failures = 0;
  #refusals = 0;

  constructor(
    private readonly context: EngineContext,
    private readonly backend: Backend,
    private readonly key: string,
    private readonly mode: LockMode,
    private readonly callers: KeyQueue,
  ) {
    this.#request = this.#newRequest();
    this.#pause = new Pause(context.clock);
  }

  stop(): void {
    this.stopped = true;
    this.#controller?.abort();
    this.#pause.end();
  }

  /** The key may be free: a store that leaves waiting to the engine is asked at once. @returns whether it is */
  askNow(): boolean {
    return this.#pause.end();
  }

  /** Asks until the store grants the key or nobody waits any more. Not an async loop: most locks need one try, and would pay for the loop. */
  run(): void {
    const first = this.stopped ? undefined : this.callers.first();
    if (first === undefined) {
      this.#withdraw();
      this.callers.onStopped();
      return;
    }
    const fail = this.#onFailure.bind(this);
    try {
      if (!this.backend.isOpen) this.#open(first.wait).then(this.run.bind(this), fail);
      else Promise.resolve(this.backend.store.acquire(this.#requestFor(first))).then(this.#onAnswer.bind(this), fail);
    } catch (cause) {
      fail(cause);
    }
  }

  #onAnswer(answer: AcquireResult): void {
    const request = this.#request;
    try {
      const result = checkAcquired(this.backend.store, request, answer);
      // Another caller may be the first by now, with another ttl.
      const ttl = this.callers.first()?.ttl ?? request.ttl;
      const now = this.context.clock.now();
      if (!result.acquired) this.#onRefusal(result);
      else if (ttl === request.ttl) this.#grant(result.hold, now, now < result.hold.validUntil);
      else void this.#renewAndGrant(result.hold, now, ttl);
    } catch (cause) {
      this.#onFailure(cause);
    }
  }

  async #renewAndGrant(hold: StoreHold, since: number, ttl: number): Promise<void> {
    try {
      const [outcome] = await renewed(this.backend.store, [{ hold, ttl }]);
      this.#grant(hold, since, outcome !== 'lost' && this.context.clock.now() < hold.validUntil);
    } catch (cause) {
      this.#onFailure(cause);
    }
  }

  #grant(hold: StoreHold, since: number, isValid: boolean): void {
    if (isValid) {
      this.callers.onGranted(hold, since);
      return;
    }
    const { ttl } = this.#request;
    this.#withdraw();
    this.#request = this.#newRequest();
    throw new Error(`the store took longer than the ttl (${ttl} ms) to answer, or lost the key at once`);
  }

  #onRefusal(refusal: Refusal): void {
    const { wait } = this.#request;
    this.#failures = 0;
    // A store that is asked again may keep a position in its queue for the owner.
    this.#dirty = wait;
    this.callers.onStatus({ kind: 'contended', holder: refusal.holder });
    // The answer to a single try does not count for those who came meanwhile and wait.
    if (wait) this.#runAfter(untilNextTry(refusal, this.#refusals++));
    else this.run();
  }

  #onFailure(cause: unknown): void {
    // The error of a request that was aborted says no more than that.
    if (this.stopped) {
      this.run();
      return;
    }
    this.callers.onStatus({ kind: 'unreachable', cause });
    // With the same owner the next try finds a win whose answer was lost, and keeps its position in a queue.
    this.#runAfter(backoff(AFTER_FAILURE, this.#failures++));
  }

  #runAfter(delay: number): void {
    void this.#pause.last(delay).then(() => this.run());
  }

  #requestFor({ ttl, wait }: LockRequest): StoreRequest {
    const request = this.#request;
    request.ttl = ttl;
    request.wait = wait > 0;
    this.#dirty = true;
    this.#pause.begin();
    return request;
  }

  /** A single try waits for a first connection for a short time only. */
  #open(wait: number): Promise<void> {
    const { backend } = this;
    const opening = backend.open();
    return new Promise((resolve, reject) => {
      const late = () => {
        const { trouble: cause } = backend;
        const why = cause instanceof Error ? `: ${cause.message}` : '';
        reject(new Error(`it was not open within ${OPEN_FOR_ONE_TRY} ms${why}`, { cause }));
      };
      const timer = wait > 0 ? undefined : this.context.clock.after(OPEN_FOR_ONE_TRY, late);
      const ignore = onAbort(this.signal, () => reject(new Error('nobody waits any more')));
      opening.then(resolve, reject).finally(() => {
        timer?.cancel();
        ignore();
      });
    });
  }

  #withdraw(): void {
    if (this.#dirty) this.context.cleaner.abandon(this.backend, this.key, this.#request.owner, this.#request.ttl);
    this.#dirty = false;
  }

  #newRequest(): StoreRequest {
    return new StoreRequest(this.key, ownerToken(), this.mode, this.context.label, this);
  }

  onStatus(status: QueueStatus): void {
    this.callers.onStatus(status);
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.stopped) this.#controller.abort();
    return this.#controller.signal;
  }
}

function untilNextTry({ retryIn, holder }: Refusal, refusals: number): number {
  const pause = Number.isFinite(retryIn) ? (retryIn as number) : backoff(AFTER_REFUSAL, refusals);
  const { remaining = Infinity } = holder ?? {};
  return Math.max(SHORTEST_PAUSE, Math.min(pause, remaining > 0 ? remaining : Infinity));
}

function backoff(first: number, times: number): number {
  return Math.min(first * 2 ** times, LONGEST_PAUSE) * (0.75 + Math.random() / 2);
}

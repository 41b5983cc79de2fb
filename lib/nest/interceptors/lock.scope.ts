import { HttpException, type ExecutionContext } from '@nestjs/common';
import { systemClock } from '../../core/contract/index.js';
import { AsyncContext } from '../../utils/async-context.js';
import type { Cancellation } from '../../utils/cancellation.js';
import { DueQueue, type Due } from '../../utils/due-queue.js';
import { isClientGone, onClientGone } from './client.connection.js';

/** ms. Most waits are shorter. Listening to a client takes longer than locking a free key. */
const SHORT_WAIT = 10;

const scopes = new AsyncContext<LockScope>();

/** Scopes that will listen to their clients if they still wait then. */
const waiting = new DueQueue<LockScope>(systemClock, (now) => {
  for (const scope of waiting.takeDue(now)) scope.onDue();
});

/**
 * One call of a handler: its request, its client, and the locks that last as long as it. It aborts when nobody waits for the answer any more.
 * Every locked request makes one, so that it makes the rest only when it is asked for.
 */
export class LockScope implements Cancellation, Due {
  static #retainsContexts = false;

  /** The handler of an HTTP request. Unlike `context`, it remains after the end. */
  readonly routeHandler: object | undefined;
  dueAt = 0;
  slot = 0;
  #claimed: symbol[] | undefined;
  #release: (() => Promise<unknown>) | undefined;
  #ended = false;
  #reason: HttpException | undefined;
  /** Of those who wait for one of the handler's locks. */
  #callbacks: Set<() => void> | undefined;
  #controller: AbortController | undefined;
  #forgetClient: (() => void) | undefined;
  #context: ExecutionContext | undefined;
  /** Set when the client has gone. A call that comes then is claimed, and so refused. */
  #lateHandler: object | undefined;

  constructor(
    context: ExecutionContext,
    /** The module's default. */
    readonly abortOnDisconnect = false,
  ) {
    this.#context = context;
    this.routeHandler = context.getType() === 'http' ? context.getHandler() : undefined;
  }

  /** `undefined` after the end, unless {@link retainContexts} was called. */
  get context(): ExecutionContext | undefined {
    return this.#context;
  }

  static current(): LockScope | undefined {
    return scopes.get();
  }

  /** Makes every scope keep its context after the end, for methods that read the request after the response has been sent. */
  static retainContexts(): void {
    LockScope.#retainsContexts = true;
  }

  run<T>(callback: () => T): T {
    return scopes.run(this, callback);
  }

  /** Whether this is the first call of the handler itself: its lock lasts as long as the scope. */
  claim(lock: symbol, locksOf: (handler: object) => readonly { readonly id: symbol }[]): boolean {
    const handler = this.#ended ? this.#lateHandler : this.#context?.getHandler();
    if (handler === undefined || this.#claimed?.includes(lock) || !locksOf(handler).some(({ id }) => id === lock))
      return false;
    (this.#claimed ??= []).push(lock);
    return true;
  }

  /** Receives the release of one of the handler's locks, for {@link end}. */
  deferRelease(release: () => Promise<unknown>): void {
    const others = this.#release;
    // An interceptor in between has answered instead of a body that went on.
    if (this.#ended) release().catch(() => undefined);
    else this.#release = others === undefined ? release : () => Promise.all([others(), release()]);
  }

  /** To be called once. Releases the handler's locks. @returns `undefined` when there are none */
  end(): Promise<unknown> | undefined {
    this.#ended = true;
    this.#forgetClient?.();
    this.#forgetClient = undefined;
    waiting.remove(this);
    if (this.#reason !== undefined) this.#lateHandler = this.#context?.getHandler();
    if (!LockScope.#retainsContexts) {
      // The scope lives as long as the promises that were made in it. A request that lives as long makes each garbage collection slower.
      this.#context = undefined;
    }
    // An interceptor in between has answered already, as a time-out does.
    if (this.#isWaitedFor) this.#abort(answeredEarly());
    const release = this.#release;
    // It refers to the arguments and the result of the handler, which would live as long.
    this.#release = undefined;
    return release?.();
  }

  /** Nobody listens any more: ends the wait for the handler's locks, and releases those it holds. */
  leave(): void {
    this.#abort(clientGone());
    this.end()?.catch(() => undefined);
  }

  /** What `<ctx.…>` reads from: the HTTP request, the GraphQL context's request, the WebSocket client, the message context. */
  request(): unknown {
    const { context } = this;
    if (context === undefined) return undefined;
    switch (context.getType<string>()) {
      case 'http':
        return context.switchToHttp().getRequest();
      case 'ws':
        return context.switchToWs().getClient();
      case 'graphql': {
        const graphql = context.getArgByIndex<{ req?: unknown } | undefined>(2);
        return graphql?.req ?? graphql;
      }
      default:
        return context.switchToRpc().getContext();
    }
  }

  /** Whether the interceptors have stopped waiting for the handler. */
  get ended(): boolean {
    return this.#ended;
  }

  get aborted(): boolean {
    return this.#ended || this.#reason !== undefined;
  }

  get reason(): unknown {
    return this.#reason ?? answeredEarly();
  }

  onAbort(callback: () => void): () => void {
    const callbacks = (this.#callbacks ??= new Set());
    callbacks.add(callback);
    this.#watchClient();
    return () => callbacks.delete(callback);
  }

  get #isWaitedFor(): boolean {
    return this.#callbacks !== undefined && this.#callbacks.size > 0;
  }

  /** Aborts when the client disconnects, for `abortOnDisconnect`. */
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.#reason === undefined) this.#watchClient();
      else this.#controller.abort(this.#reason);
    }
    return this.#controller.signal;
  }

  #watchClient(): void {
    if (this.#forgetClient !== undefined || this.slot !== 0) return;
    // Later, like an event: callers are not ready for it yet.
    if (isClientGone(this.#context)) queueMicrotask(() => this.#abort(clientGone()));
    else waiting.set(this, systemClock.now() + SHORT_WAIT);
  }

  /** The client may have gone meanwhile, or go later. */
  onDue(): void {
    if (!this.#isWaitedFor && this.#controller === undefined) return;
    if (isClientGone(this.#context)) this.#abort(clientGone());
    else this.#forgetClient = onClientGone(this.#context, () => this.#abort(clientGone()));
  }

  #abort(reason: HttpException): void {
    if (this.#reason !== undefined) return;
    this.#reason = reason;
    this.#controller?.abort(reason);
    this.#callbacks?.forEach((callback) => callback());
  }
}

// Nobody is there to read the status (nginx's 499), but Nest logs no HttpException as a failure of the application.
const clientGone = () => new HttpException('the client disconnected before it was answered', 499);
const answeredEarly = () => new HttpException('the request was answered before the lock was acquired', 499);

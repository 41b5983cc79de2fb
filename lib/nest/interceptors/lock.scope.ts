import { HttpException, type ExecutionContext } from '@nestjs/common';
import { systemClock } from '../../core/contract/index.js';
import { AsyncContext } from '../../utils/async-context.js';
import type { Cancellation } from '../../utils/cancellation.js';
import { DueQueue, type Due } from '../../utils/due-queue.js';
import { isClientGone, onClientGone } from './client.connection.js';

/**
 * How long a call waits before it listens for a disconnect. Most waits are shorter, and adding the listener costs more
 * than locking a free key.
 */
const DISCONNECT_WATCH_DELAY_MS = 10;

const scopes = new AsyncContext<LockScope>();

/** Scopes that start listening for a disconnect if they are still waiting when the delay has elapsed. */
const waiting = new DueQueue<LockScope>(systemClock, (now) => {
  for (const scope of waiting.takeDue(now)) scope.onDue();
});

/**
 * The state of one handler call: its request, its client connection, and the locks that are held until it ends. The
 * scope aborts when nobody awaits the response any longer. Every locked request creates one, so its members are
 * allocated lazily.
 */
export class LockScope implements Cancellation, Due {
  static #retainsContexts = false;

  /** The route handler of an HTTP request. Unlike `context`, it remains available after the scope ends. */
  readonly routeHandler: object | undefined;
  dueAt = 0;
  slot = 0;
  #claimed: symbol[] | undefined;
  #release: (() => Promise<unknown>) | undefined;
  #ended = false;
  #reason: HttpException | undefined;
  /** The abort callbacks of calls that are waiting for one of the handler's locks. */
  #callbacks: Set<() => void> | undefined;
  #controller: AbortController | undefined;
  #unwatchClient: (() => void) | undefined;
  #context: ExecutionContext | undefined;
  /**
   * The handler, if the scope ended because the client disconnected. A later call of it is still claimed, and therefore
   * aborted.
   */
  #lateHandler: object | undefined;

  constructor(
    context: ExecutionContext,
    /** The module's default for `abortOnDisconnect`. */
    readonly abortOnDisconnect = false,
  ) {
    this.#context = context;
    this.routeHandler = context.getType() === 'http' ? context.getHandler() : undefined;
  }

  /** The execution context. It is `undefined` after the scope ends, unless {@link retainContexts} was called. */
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

  /**
   * Claims a lock for this scope, which then holds it until it ends. Succeeds only for the first call of the handler
   * itself.
   */
  claim(lock: symbol, locksOf: (handler: object) => readonly { readonly id: symbol }[]): boolean {
    const handler = this.#ended ? this.#lateHandler : this.#context?.getHandler();
    if (handler === undefined || this.#claimed?.includes(lock) || !locksOf(handler).some(({ id }) => id === lock))
      return false;
    (this.#claimed ??= []).push(lock);
    return true;
  }

  /** Registers the release of one of the handler's locks, to be run by {@link end}. */
  deferRelease(release: () => Promise<unknown>): void {
    const others = this.#release;
    // An inner interceptor has already responded while the handler kept running, so the lock is released now.
    if (this.#ended) release().catch(() => undefined);
    else this.#release = others === undefined ? release : () => Promise.all([others(), release()]);
  }

  /** Ends the scope and releases the handler's locks. Must be called once. Returns `undefined` if there are none. */
  end(): Promise<unknown> | undefined {
    this.#ended = true;
    this.#unwatchClient?.();
    this.#unwatchClient = undefined;
    waiting.remove(this);
    if (this.#reason !== undefined) this.#lateHandler = this.#context?.getHandler();
    if (!LockScope.#retainsContexts) {
      // The scope lives as long as any promise created in it. Retaining the request that long slows garbage collection.
      this.#context = undefined;
    }
    // An inner interceptor, such as a timeout, has responded while the handler is still waiting for its lock.
    if (this.#hasWaiters) this.#abort(respondedEarly());
    const release = this.#release;
    // Cleared, because the function retains the handler's arguments and result.
    this.#release = undefined;
    return release?.();
  }

  /** Handles an unsubscription: cancels the wait for the handler's locks, and releases those that it holds. */
  leave(): void {
    this.#abort(clientDisconnected());
    this.end()?.catch(() => undefined);
  }

  /**
   * Returns the object that `<ctx.…>` reads from: the HTTP request, the GraphQL context's request, the WebSocket client
   * or the message context.
   */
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
    return this.#reason ?? respondedEarly();
  }

  onAbort(callback: () => void): () => void {
    const callbacks = (this.#callbacks ??= new Set());
    callbacks.add(callback);
    this.#watchClient();
    return () => callbacks.delete(callback);
  }

  get #hasWaiters(): boolean {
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
    if (this.#unwatchClient !== undefined || this.slot !== 0) return;
    // Deferred like an event, because the caller has not finished subscribing yet.
    if (isClientGone(this.#context)) queueMicrotask(() => this.#abort(clientDisconnected()));
    else waiting.set(this, systemClock.now() + DISCONNECT_WATCH_DELAY_MS);
  }

  /** Checks whether the client disconnected during the delay, and otherwise starts listening. */
  onDue(): void {
    if (!this.#hasWaiters && this.#controller === undefined) return;
    if (isClientGone(this.#context)) this.#abort(clientDisconnected());
    else this.#unwatchClient = onClientGone(this.#context, () => this.#abort(clientDisconnected()));
  }

  #abort(reason: HttpException): void {
    if (this.#reason !== undefined) return;
    this.#reason = reason;
    this.#controller?.abort(reason);
    this.#callbacks?.forEach((callback) => callback());
  }
}

// No client receives this status (nginx's 499). An HttpException is used because Nest does not log it as an error.
const clientDisconnected = () => new HttpException('the client disconnected before the response was sent', 499);
const respondedEarly = () => new HttpException('the response was sent before the lock was acquired', 499);

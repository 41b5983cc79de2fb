import { HttpException, type ExecutionContext } from '@nestjs/common';
import { systemClock } from '../../core/contract/index.js';
import { AsyncContext } from '../../utils/async-context.js';
import type { Cancellation } from '../../utils/cancellation.js';
import { DueQueue, type Due } from '../../utils/due-queue.js';
import { locksOf } from '../lock-metadata.js';
import { httpResponseOf, isClientGone, onClientGone } from './transports.js';

/**
 * How long a call waits before it listens for a disconnect. Most waits are shorter, and adding the listener costs more
 * than locking a free key.
 */
const DISCONNECT_WATCH_DELAY_MS = 10;

type Release = () => Promise<unknown>;

/** One call of a handler by Nest, which all of its scopes share. */
interface HandlerCall {
  latest?: LockScope;
}

const scopes = new AsyncContext<LockScope>();
const calls = new WeakMap<ExecutionContext, HandlerCall>();

/** Scopes that start listening for a disconnect if they are still waiting when the delay has elapsed. */
const waiting = new DueQueue<LockScope>(systemClock, (now) => {
  for (const scope of waiting.takeDue(now)) scope.onDue();
});

/**
 * One pass of a handler call through `LockInterceptor`: its request, its client connection, and the locks that it still
 * holds.
 *
 * If the interceptor is bound several times, the scopes nest. The handler's locks belong to the innermost one. Each
 * scope that closes passes them to the next one out, and the outermost releases them. They therefore cover all
 * interceptors in between, such as a transaction.
 *
 * A scope aborts when nobody awaits the response any longer. Every locked request creates one, so its members are
 * allocated lazily.
 */
export class LockScope implements Cancellation, Due {
  static #retainsContexts = false;

  /** The route handler of an HTTP request. Unlike `context`, it remains available after the scope closes. */
  readonly routeHandler: object | undefined;
  /** Called when an inner interceptor calls the handler again although the scope was abandoned. */
  onLateAttempt: (() => void) | undefined;
  dueAt = 0;
  slot = 0;
  readonly #call: HandlerCall;
  readonly #handler: object;
  /** The interceptor that opened the scope, which identifies its position among the handler's interceptors. */
  readonly #opener: object;
  readonly #outer: LockScope | undefined;
  /** The scope of the latest attempt. An interceptor that retries makes several. */
  #inner: LockScope | undefined;
  #context: ExecutionContext | undefined;
  #isClosed = false;
  /** Whether the subscriber of this scope, or of an outer one, has unsubscribed. */
  #isAbandoned = false;
  #hasWork = false;
  #locks: symbol[] | undefined;
  #releases: Release[] | undefined;
  #reason: HttpException | undefined;
  /** The abort callbacks of calls that are waiting for one of the handler's locks. */
  #callbacks: Set<() => void> | undefined;
  #controller: AbortController | undefined;
  #unwatchClient: (() => void) | undefined;

  constructor(context: ExecutionContext, opener: object) {
    const call = calls.get(context) ?? {};
    if (call.latest === undefined) calls.set(context, call);
    const outer = LockScope.#enclosing(call, opener);
    call.latest = this;
    this.#call = call;
    this.#opener = opener;
    this.#outer = outer;
    this.#context = context;
    this.#handler = context.getHandler();
    this.routeHandler = httpResponseOf(context) && this.#handler;
    if (outer === undefined) return;
    outer.#inner = this;
    if (outer.#isAbandoned) {
      this.abandon();
      outer.onLateAttempt?.();
    }
  }

  static current(): LockScope | undefined {
    return scopes.get();
  }

  /**
   * Makes every scope keep its context after it closes, for methods that read the request after the response has been
   * sent.
   */
  static retainContexts(): void {
    LockScope.#retainsContexts = true;
  }

  /** Returns the scope in which a new scope of the call opens. */
  static #enclosing(call: HandlerCall, opener: object): LockScope | undefined {
    let scope = scopes.get();
    if (scope !== undefined && scope.#call === call) {
      // A retry can start in the async context of the attempt that failed.
      while (scope !== undefined && scope.#isClosed && !scope.#isAbandoned) scope = scope.#outer;
      return scope;
    }
    // This is the first scope, or an interceptor with callbacks has lost the async context. A position that recurs is a
    // retry.
    for (scope = call.latest; scope !== undefined; scope = scope.#outer)
      if (scope.#opener === opener) return scope.#outer;
    return call.latest;
  }

  /** The execution context. It is `undefined` after the scope closes, unless {@link retainContexts} was called. */
  get context(): ExecutionContext | undefined {
    return this.#context;
  }

  get outer(): LockScope | undefined {
    return this.#outer;
  }

  /** Whether the handler has requested one of its locks. */
  get hasWork(): boolean {
    return this.#hasWork;
  }

  /** Whether the interceptors have stopped waiting for the handler. */
  get ended(): boolean {
    return this.#isClosed || this.#isAbandoned;
  }

  run<T>(callback: () => T): T {
    return scopes.run(this, callback);
  }

  /**
   * Registers a lock with this scope, which then holds it until it closes. Succeeds only for Nest's call of the handler
   * itself.
   *
   * @throws the abort reason if an interceptor is still waiting for the handler of an abandoned request. Nothing would
   *   report the end of its work, so the lock could not cover it
   */
  register(lock: symbol): boolean {
    if (this.#isClosed && !this.#isAbandoned) return false;
    if (this.#locks?.includes(lock) || !locksOf(this.#handler).some(({ id }) => id === lock)) return false;
    if (this.#isAbandoned && !this.#isClosed && !this.#hasWork) throw this.reason;
    (this.#locks ??= []).push(lock);
    this.#noteWork();
    return true;
  }

  /** Lets the next call register a lock whose call has failed, because another decorator may retry it. */
  unregister(lock: symbol): void {
    this.#locks = this.#locks?.filter((id) => id !== lock);
  }

  /** Takes over the release of one of the handler's locks. */
  deferRelease(release: Release): void {
    const holder = this.#holder;
    if (holder === undefined) release().catch(() => undefined);
    else (holder.#releases ??= []).push(release);
  }

  /**
   * Releases the locks of an earlier attempt, for which the next one would otherwise wait. Returns `undefined` if there
   * are none.
   */
  releaseEarlierAttempt(): Promise<unknown> | undefined {
    return this.#release()?.catch(() => undefined);
  }

  /** Handles an unsubscription: the handler stops waiting for a contended lock. */
  abandon(): void {
    this.#isAbandoned = true;
    this.#abort();
    this.#inner?.abandon();
  }

  /**
   * Closes the scope, and releases its locks or passes them to the outer scope. Returns `undefined` unless it releases
   * any. Idempotent. With `onLost: 'throw'`, the promise rejects if a lock was lost.
   */
  close(): Promise<unknown> | undefined {
    this.#isClosed = true;
    this.onLateAttempt = undefined;
    this.#unwatchClient?.();
    this.#unwatchClient = undefined;
    waiting.remove(this);
    // The scope lives as long as any promise created in it. Retaining the request that long slows garbage collection.
    if (!LockScope.#retainsContexts) this.#context = undefined;
    // An inner interceptor, such as a timeout, has responded while the handler is still waiting for its lock.
    if (this.#hasWaiters) this.#abort(respondedEarly());

    const holder = this.#holder;
    if (holder === undefined) return this.#release();
    for (const release of this.#releases?.splice(0) ?? []) holder.deferRelease(release);
    return undefined;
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
        return this.routeHandler && context.switchToHttp().getRequest();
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

  get aborted(): boolean {
    return this.#isClosed || this.#reason !== undefined;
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

  /** Aborts when the client disconnects, for `abortOnDisconnect`. */
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.#reason === undefined) this.#watchClient();
      else this.#controller.abort(this.#reason);
    }
    return this.#controller.signal;
  }

  /** Checks whether the client disconnected during the delay, and otherwise starts listening. */
  onDue(): void {
    if (!this.#hasWaiters && this.#controller === undefined) return;
    if (isClientGone(this.#context)) this.#abort();
    else this.#unwatchClient = onClientGone(this.#context, () => this.#abort());
  }

  /**
   * The scope that holds this one's locks from now on. An attempt that was superseded must not keep its successor
   * waiting.
   */
  get #holder(): LockScope | undefined {
    if (!this.#isClosed) return this;
    const outer = this.#outer;
    return outer !== undefined && outer.#inner === this ? outer.#holder : undefined;
  }

  get #hasWaiters(): boolean {
    return this.#callbacks !== undefined && this.#callbacks.size > 0;
  }

  #noteWork(): void {
    this.#hasWork = true;
    if (this.#outer !== undefined) this.#outer.#noteWork();
  }

  #release(): Promise<unknown> | undefined {
    const releases = this.#releases;
    // Cleared, because the functions retain the handler's arguments and result.
    this.#releases = undefined;
    if (releases === undefined) return undefined;
    return releases.length === 1 ? releases[0]?.() : Promise.all(releases.map((release) => release()));
  }

  #watchClient(): void {
    if (this.#unwatchClient !== undefined || this.slot !== 0) return;
    // Deferred like an event, because the caller has not finished subscribing yet.
    if (isClientGone(this.#context)) queueMicrotask(() => this.#abort());
    else waiting.set(this, systemClock.now() + DISCONNECT_WATCH_DELAY_MS);
  }

  #abort(reason?: HttpException): void {
    if (this.#reason !== undefined) return;
    this.#reason = reason ?? clientDisconnected();
    this.#controller?.abort(this.#reason);
    this.#callbacks?.forEach((callback) => callback());
  }
}

// No client receives this status (nginx's 499). An HttpException is used because Nest does not log it as an error.
const clientDisconnected = () => new HttpException('the client disconnected before the response was sent', 499);
const respondedEarly = () => new HttpException('the response was sent before the lock was acquired', 499);

import { HttpException, type ExecutionContext } from '@nestjs/common';
import { interceptedRequests, type InterceptedRequest } from '../../instrumentation/transactions/owner.js';
import { onAbort } from '../../utils/cancellation.js';
import { nextMoment } from '../../utils/moment.js';
import { hasClientGivenUp, httpResponseOf, isClientGone, onClientGone, requestObjectOf } from './transports.js';

type Outcome = 'pending' | 'success' | 'error';

/**
 * The request or message that the running code serves, as one pass through `LockInterceptor` sees it. After a timeout
 * and a retry, the first pass is abandoned, but the one around it is not.
 */
export class CurrentRequest implements InterceptedRequest {
  #isAbandoned = false;
  #outcome: Outcome = 'pending';
  #controller: AbortController | undefined;
  #stopListening: (() => void) | undefined;
  /** Only the outermost pass has listeners. */
  #listeners: Set<() => void> | undefined;

  readonly since: number;

  constructor(
    readonly context: ExecutionContext,
    readonly outer: CurrentRequest | undefined,
  ) {
    this.since = outer?.since ?? nextMoment();
  }

  static get(): CurrentRequest | undefined {
    return interceptedRequests.get() as CurrentRequest | undefined;
  }

  get routeHandler(): object | undefined {
    return httpResponseOf(this.context) && this.context.getHandler();
  }

  /**
   * A pass is `abandoned` if Nest or an interceptor has unsubscribed from it, or from an outer one, before its outcome.
   * The handler's outcome can become the response only while it is `active`.
   */
  get state(): 'active' | 'abandoned' | 'finished' {
    if (this.#isAbandoned || this.outer?.state === 'abandoned') return 'abandoned';
    return this.hasFinished ? 'finished' : 'active';
  }

  /** Whether the work has ended, even after the pass was abandoned. */
  get hasFinished(): boolean {
    return this.#outcome !== 'pending';
  }

  /** The outcome of the outermost pass. A timeout makes it an `error`. */
  get outcome(): Outcome {
    return this.outer?.outcome ?? this.#outcome;
  }

  get hasLostCaller(): boolean {
    const { state, outcome, context } = this;
    return state === 'abandoned' || outcome === 'error' || (outcome === 'pending' && hasClientGivenUp(context));
  }

  /** Calls `listener` whenever a pass is abandoned or finishes, until the returned function is called. */
  onChange(listener: () => void): () => void {
    if (this.outer) return this.outer.onChange(listener);
    const listeners = (this.#listeners ??= new Set()).add(listener);
    return () => void listeners.delete(listener);
  }

  /** Returns a signal that aborts when the request is abandoned, or its HTTP client disconnects. */
  watchDisconnect(): AbortSignal {
    if (this.#controller !== undefined) return this.#controller.signal;
    const { signal } = (this.#controller = new AbortController());
    const abort = (): void => this.#abort();
    if (this.state === 'abandoned' || isClientGone(this.context)) abort();
    else if (this.state === 'active')
      this.#stopListening = this.outer
        ? onAbort(this.outer.watchDisconnect(), abort)
        : onClientGone(this.context, abort);
    return signal;
  }

  run<T>(callback: () => T): T {
    return interceptedRequests.run(this, callback);
  }

  abandon(): void {
    this.#isAbandoned = true;
    this.#abort();
    this.#notify();
  }

  finish(hasSucceeded: boolean): void {
    this.#outcome = hasSucceeded ? 'success' : 'error';
    this.#stopListening?.();
    this.#notify();
  }

  #notify(): void {
    if (this.outer) this.outer.#notify();
    else this.#listeners?.forEach((listener) => listener());
  }

  #abort(): void {
    this.#controller?.abort(new RequestAbandoned('the client disconnected before the response was sent'));
  }
}

/** Returns the object that `<ctx.…>` reads. */
export function currentRequestObject(): unknown {
  const request = CurrentRequest.get();
  return request && requestObjectOf(request.context);
}

/** Ends work whose response nobody awaits, with nginx's status 499. Nest does not log an `HttpException`. */
export class RequestAbandoned extends HttpException {
  constructor(message = 'another response was sent before the handler could start') {
    super(message, 499);
  }
}

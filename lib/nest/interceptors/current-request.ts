import { HttpException, type ExecutionContext } from '@nestjs/common';
import { AsyncContext } from '../../utils/async-context.js';
import { onAbort } from '../../utils/cancellation.js';
import { hasClientGivenUp, httpResponseOf, isClientGone, onClientGone, requestObjectOf } from './transports.js';

const requests = new AsyncContext<CurrentRequest>();

/**
 * The request or message that the running code serves, as one `LockInterceptor` sees it. After a timeout and a retry,
 * the first attempt is abandoned, but the request around it is not.
 */
export class CurrentRequest {
  #isAbandoned = false;
  #isFinished = false;
  #hasFailed = false;
  #controller: AbortController | undefined;
  #stopListening: (() => void) | undefined;

  constructor(
    readonly context: ExecutionContext,
    private readonly outer: CurrentRequest | undefined,
  ) {}

  static get(): CurrentRequest | undefined {
    return requests.get();
  }

  /** The handler, if the request is for an HTTP route. */
  get routeHandler(): object | undefined {
    return httpResponseOf(this.context) && this.context.getHandler();
  }

  /** Whether Nest or an interceptor has unsubscribed before the outcome, as on a disconnect or a timeout. */
  get isAbandoned(): boolean {
    return this.#isAbandoned || this.outer?.isAbandoned === true;
  }

  /** Whether the outcome of the handler can no longer become the response. */
  get hasEnded(): boolean {
    return this.#isFinished || this.isAbandoned;
  }

  /** Whether the outermost interceptor has already ended with an error, such as a timeout. */
  get hasFailed(): boolean {
    return this.outer?.hasFailed ?? this.#hasFailed;
  }

  /** Whether the caller has stopped waiting for the result, as after a timeout or a disconnect. */
  get hasLostCaller(): boolean {
    if (this.#isAbandoned) return true;
    if (this.outer !== undefined) return this.outer.hasLostCaller;
    return this.#isFinished ? this.#hasFailed : hasClientGivenUp(this.context);
  }

  /**
   * Starts to watch the client, once, for `abortOnDisconnect`. The signal aborts when the request is abandoned, or its
   * HTTP client disconnects.
   */
  watchDisconnect(): AbortSignal {
    if (this.#controller !== undefined) return this.#controller.signal;
    const { signal } = (this.#controller = new AbortController());
    const abort = (): void => this.#abort();
    if (this.isAbandoned || isClientGone(this.context)) abort();
    else if (!this.#isFinished)
      this.#stopListening = this.outer
        ? onAbort(this.outer.watchDisconnect(), abort)
        : onClientGone(this.context, abort);
    return signal;
  }

  run<T>(callback: () => T): T {
    return requests.run(this, callback);
  }

  abandon(): void {
    this.#isAbandoned = true;
    this.#abort();
  }

  finish(hasSucceeded: boolean): void {
    this.#isFinished = true;
    this.#hasFailed = !hasSucceeded;
    this.#stopListening?.();
  }

  #abort(): void {
    this.#controller?.abort(new RequestAbandoned('the client disconnected before the response was sent'));
  }
}

/** Returns the object that `<ctx.…>` reads from, if there is a current request. */
export function currentRequestObject(): unknown {
  const request = requests.get();
  return request && requestObjectOf(request.context);
}

/**
 * Ends work whose response nobody awaits, with nginx's status 499 (Client Closed Request). It is an `HttpException`, so
 * that Nest does not log it as an error.
 */
export class RequestAbandoned extends HttpException {
  constructor(message = 'another response was sent before the handler could start') {
    super(message, 499);
  }
}

// Records and replays a route handler, whose outcome is its HTTP response.
import { HttpException } from '@nestjs/common';
import { isLockError } from '../../core/errors/index.js';
import { property } from '../../core/keys/parameters.js';
import { RequestAbandoned, type CurrentRequest } from '../../nest/interceptors/current-request.js';
import { abandonForDiscardedBody } from '../../nest/interceptors/handler-log.js';
import { hasSentError, watchRequestBody } from '../../nest/interceptors/transports.js';
import { AsyncContext } from '../../utils/async-context.js';
import { deferErrors } from '../../utils/deferred-errors.js';
import { WakeSignal } from '../../utils/wake-signal.js';
import type { Acquisition } from '../records/acquisition.js';
import type { Cancellation } from '../records/call-queue.js';
import type { IdempotencyRuntime } from '../records/idempotency-runtime.js';
import type { IdempotentCall } from '../records/idempotent-call.js';
import {
  execute,
  notReplayable,
  resultOf,
  unwrap,
  type Execution,
  type NotReplayable,
  type StoredResponse,
} from '../records/outcome.js';
import { observeResponse, replaceResponse, whenClosed, type HttpResponse } from './http-internals.js';

/** The time that interceptors and filters get to produce a response after the client has disconnected. */
const DISCONNECT_GRACE_MS = 2_000;

/** Unauthorized, Request Timeout, Locked, Too Early, Too Many Requests, Client Closed Request. */
const TRANSIENT_CLIENT_ERRORS = [401, 408, 423, 425, 429, 499];

const isRetryableStatus = (status: number): boolean => status >= 500 || TRANSIENT_CLIENT_ERRORS.includes(status);
const isRefusalStatus = (status: number): boolean => status >= 400 && !isRetryableStatus(status);

export interface RouteCall extends IdempotentCall {
  /** Whether a final 4xx response is recorded. A client can retry with a new `header()` key, but not a new order ID. */
  readonly recordsRefusals: boolean;
}

/**
 * Ends a repeated HTTP request. The client receives the recorded response, whatever interceptors and filters make of
 * this exception. Ignore it when you log exceptions, and in an interceptor's `retry()`, which would delay the replay,
 * or without a limit never end.
 */
export class IdempotentReplay extends HttpException {
  constructor(status: number) {
    super('The recorded response is replayed', status);
  }
}

interface Sent {
  readonly content: StoredResponse | NotReplayable;
  readonly status?: number;
  /** Whether the handler chose the status, rather than an interceptor or a filter. */
  readonly byHandler?: boolean;
}

const PREEMPTED: Sent = { content: notReplayable('another response was sent while the handler was running') };
const NO_RESPONSE: Sent = { content: notReplayable('no response was sent') };

/** One call of a handler. An interceptor that retries makes several for one request. */
interface Attempt {
  /** A delivered result is dropped when the response is sent, to free its memory while the record is written. */
  execution: Execution;
  /** Whether the interceptors received the outcome. Otherwise the response does not result from it. */
  delivered?: boolean;
  /** Ends the wait for the response. Absent for a replay, and if the response was already sent. */
  readonly giveUp?: () => Promise<unknown>;
}

const handling = new AsyncContext<HttpResponse>();
const lastAttempts = new WeakMap<HttpResponse, Promise<Attempt>>();

export const isInsideAnyHandler = (): boolean => handling.get() !== undefined;

export const isInsideHandler = (response: HttpResponse): boolean => handling.get() === response;

/** Runs or replays a route handler. Its outcome is the response, which exists only after this function has returned. */
export async function runRequest(
  runtime: IdempotencyRuntime,
  call: RouteCall,
  request: CurrentRequest,
  response: HttpResponse,
): Promise<unknown> {
  const earlier = lastAttempts.get(response);
  // Attempts take turns, because a request would otherwise wait for its own lease.
  const takeTurn = async (): Promise<Attempt> => {
    const previous = await earlier?.catch(() => undefined);
    // An interceptor that retries after it has received the result has failed, and may have rolled the work back.
    const failedLater = previous?.delivered && previous.giveUp;
    if (previous?.execution.state === 'completed' && !failedLater) {
      runtime.report('replayed', call);
      return previous;
    }
    await previous?.giveUp?.();
    return replayOrExecute(runtime, call, request, response);
  };
  const last = takeTurn();
  lastAttempts.set(response, last);
  const attempt = await last;
  attempt.delivered ||= request.state === 'active';
  return unwrap(attempt.execution);
}

async function replayOrExecute(
  runtime: IdempotencyRuntime,
  call: RouteCall,
  request: CurrentRequest,
  response: HttpResponse,
): Promise<Attempt> {
  const isRequestBodyDiscarded = watchRequestBody(request.context);
  // A global interceptor that awaits the handler does not pass on the unsubscription of a timeout.
  const isPreempted = (): boolean => request.state !== 'active' || hasSentError(request.context);
  // A preempted request will not run, so it must not keep the store busy.
  const cancellation: Cancellation = (cancel) => {
    const check = (): void => {
      if (isPreempted()) cancel(new RequestAbandoned());
    };
    const stops = [request.onChange(check), whenClosed(response, check)];
    check();
    return () => stops.forEach((stop) => stop());
  };
  const found = await runtime.acquire(call, cancellation);
  if (found.kind === 'response') {
    runtime.report('replayed', call);
    replaceResponse(response, found);
    throw new IdempotentReplay(found.status);
  }
  if (found.kind !== 'acquired') return { execution: await execute(() => runtime.replay(call, found)) };
  if (isPreempted()) {
    // An interceptor has responded during the wait, so a run now could not be replayed.
    runtime.report('cancelled', call);
    await found.release();
    throw new RequestAbandoned();
  }
  if (isRequestBodyDiscarded()) {
    runtime.report('cancelled', call);
    await found.release();
    throw abandonForDiscardedBody(runtime, request.context);
  }
  return executeAndRecord(runtime, call, found, request, response);
}

async function executeAndRecord(
  { settings }: IdempotencyRuntime,
  call: RouteCall,
  acquisition: Acquisition,
  request: CurrentRequest,
  response: HttpResponse,
): Promise<Attempt> {
  let sent: Sent | undefined;
  // While the handler runs, the response is not delayed: the handler may be waiting for it.
  let onSent = (content: Sent['content'], status: number): Promise<unknown> | undefined => {
    const byHandler = isInsideHandler(response);
    // A response from outside the handler's async context may still be the handler's, since callbacks can lose the
    // context. It counts as an interceptor's only if the request has ended or the status is retryable.
    sent =
      byHandler || (request.state === 'active' && !isRetryableStatus(status))
        ? { content, status, byHandler }
        : PREEMPTED;
    return undefined;
  };
  observeResponse(response, settings.replayHeaders, (content, status) => onSent(content, status));

  const execution = await handling.run(response, () => acquisition.execute());
  if (execution.state === 'skipped') sent ??= PREEMPTED;
  if (sent !== undefined) {
    // An error thrown after the handler has sent its whole response does not change what the client received.
    const responded = sent.byHandler === true && sent.content.kind === 'response' && execution.state === 'failed';
    const final: Execution = responded ? { ...execution, state: 'completed' } : execution;
    const settled = settle(call, acquisition, final, sent);
    // eslint-disable-next-line no-useless-assignment -- `onSent` would keep the body until the record is stored
    sent = undefined;
    await deferErrors(resultOf(final), settled);
    return { execution: final };
  }

  const handlerStatus = response.statusCode;
  const grace = new WakeSignal({ clock: settings.clock });
  let settled: Promise<unknown> | undefined;
  const settleOnce = (outcome: Sent): Promise<unknown> => {
    grace.notify();
    settled ??= settle(call, acquisition, attempt.execution, outcome);
    if (attempt.delivered) attempt.execution = { ...attempt.execution, outcome: { result: undefined } };
    return settled;
  };
  const giveUp = () => settleOnce(NO_RESPONSE);
  const attempt: Attempt = { execution, giveUp };
  onSent = (content, status) =>
    settleOnce(
      request.state !== 'active' && !attempt.delivered
        ? PREEMPTED
        : { content, status, byHandler: status === handlerStatus || isInsideHandler(response) },
    );
  whenClosed(response, () => void grace.sleep(DISCONNECT_GRACE_MS).then(giveUp));
  return attempt;
}

/** Records the response, or frees the key. Not async, which would retain the result and the body meanwhile. */
function settle(call: RouteCall, acquisition: Acquisition, execution: Execution, sent: Sent): Promise<unknown> {
  const { state, outcome } = execution;
  const { content, status } = sent;
  const ending = endingOf(execution, sent);
  const isFinal = ending === 'refusal' ? call.recordsRefusals : ending !== 'failure';
  if (state === 'skipped' || !acquisition.shouldRecord({ status, ...outcome }, isFinal)) return acquisition.release();
  const stored =
    ending === 'late-failure'
      ? notReplayable(`the request failed with status ${status} after the handler had completed`)
      : content;
  return acquisition.prepare(stored)();
}

/**
 * Classifies the end of a request. A refusal has a 4xx status that invites no retry. After a late failure, the effect
 * of the handler may remain or not, so it must neither run again nor report a success.
 */
function endingOf(
  { state, outcome }: Execution,
  { status, byHandler }: Sent,
): 'success' | 'refusal' | 'failure' | 'late-failure' {
  const isCompleted = state === 'completed';
  if (status === undefined) return isCompleted ? 'success' : 'failure';
  if (isRetryableStatus(status)) return isCompleted && !byHandler ? 'late-failure' : 'failure';
  // The handler completed, but `onLost: 'throw'` raised an error, to which a filter may give any status.
  if (isCompleted && 'error' in outcome && !byHandler) return 'late-failure';
  if (isCompleted || !('error' in outcome)) return isRefusalStatus(status) ? 'refusal' : 'success';
  const { error } = outcome;
  if (isLockError(error)) return 'failure';
  if (error instanceof HttpException) return isRefusalStatus(error.getStatus()) ? 'refusal' : 'failure';
  // An exception filter can choose the status for any other error. The error's own `statusCode` is another service's.
  return isRefusalStatus(status) && property(error, 'statusCode') !== status ? 'refusal' : 'failure';
}

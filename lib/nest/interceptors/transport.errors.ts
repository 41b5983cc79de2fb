import * as common from '@nestjs/common';
import { HttpException, Logger, type ExecutionContext } from '@nestjs/common';
import { STATUS_CODES } from 'node:http';
import { isLockError, LockErrorCode, type LockError } from '../../core/errors/index.js';
import { REPLACES } from '../../core/errors/lock.error.js';
import type { LockErrorMapper } from './lock.handling.js';

const logger = new Logger('LockInterceptor');

/**
 * Errors that are already converted. An error can pass several interceptors and the filter, but is converted only once.
 */
const converted = new WeakSet();

/**
 * The handler for which a lock error was last left as it is. Callers that await one promise share its error, and another handler must
 * still convert it.
 */
const passedOn = new WeakMap<LockError, { readonly handler: object; readonly type: string }>();

/** Loads the exception class of each optional transport. The `try` lets a bundler ignore a missing package. */
const exceptions = {
  ws: async () => {
    try {
      return (await import('@nestjs/websockets')).WsException;
    } catch {
      return undefined;
    }
  },
  rpc: async () => {
    try {
      return (await import('@nestjs/microservices')).RpcException;
    } catch {
      return undefined;
    }
  },
};

/** Whether `error` is a lock error, and not an exception that {@link raiseTransportError} has made of one. */
export function isUnconverted(error: unknown): error is LockError {
  return isLockError(error) && !converted.has(error);
}

/**
 * Calls `raise` with the exception for an error that a handler throws, and sets `Retry-After`. Errors other than lock errors are
 * passed unchanged. If the `errors` option throws, that error is passed.
 *
 * For HTTP, `raise` is called synchronously unless `errors` returns a promise. After an error of a request-scoped provider, Nest does
 * not wait for the filter, and Fastify would send an empty response first.
 */
export async function raiseTransportError<T>(
  error: unknown,
  context: ExecutionContext,
  errors: LockErrorMapper | undefined,
  raise: (exception: unknown) => T,
): Promise<T> {
  if (!isUnconverted(error) || wasPassedOn(error, context)) return raise(error);
  let raised: unknown;
  try {
    setRetryAfter(context, error);
    raised = errors?.(error, context);
    if (isThenable(raised)) {
      setFallbackStatus(context, error);
      raised = await raised;
    }
    raised ??= exceptionFor(error, context);
    if (isThenable(raised)) raised = await raised;
  } catch (thrown) {
    raised = thrown;
  }
  if (raised === error) passedOn.set(error, { handler: context.getHandler(), type: context.getType() });
  else if (raised instanceof Error) converted.add(raised);
  return raise(raised);
}

function wasPassedOn(error: LockError, context: ExecutionContext): boolean {
  const last = passedOn.get(error);
  return last !== undefined && last.handler === context.getHandler() && last.type === context.getType();
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function';
}

/** Converts a lock error to the transport's own exception type. Nest logs any other type as an internal error. */
function exceptionFor(error: LockError, context: ExecutionContext): Error | Promise<Error> {
  switch (context.getType<string>()) {
    case 'http':
      return logged(httpException(error), error);
    case 'graphql':
      return logged(graphqlError(error), error);
    case 'ws':
      return transportException('ws', error);
    case 'rpc':
      // The error of an event handler is only logged, never sent to a client, so it keeps its details.
      return isEvent(context) ? error : transportException('rpc', error);
    default:
      return error;
  }
}

/**
 * Copies the fields of a lock error to a transport exception, sets its `cause`, and makes it match `instanceof`, so
 * that a filter such as `@Catch(LockContendedError)` still catches it.
 */
function wrapAs<E extends Error>(exception: E, error: LockError): E {
  const fields = { ...Object.getOwnPropertyDescriptors(error), status: { value: error.statusCode } };
  for (const [name, { value }] of Object.entries(fields)) {
    if (!(name in exception)) Object.defineProperty(exception, name, { value, configurable: true });
  }
  Object.defineProperty(exception, 'cause', { value: error, configurable: true });
  Object.defineProperty(exception, REPLACES, { value: error });
  return exception;
}

function httpException(error: LockError): HttpException {
  const { statusCode } = error;
  return wrapAs(new HttpException({ statusCode, message: publicMessage(error) }, statusCode), error);
}

// GraphQL sends the `extensions` of any error, so no `GraphQLError` is needed.
function graphqlError(error: LockError): Error {
  const { code, message, ...others } = publicFields(error);
  return wrapAs(Object.assign(new QuietError(message), { extensions: { code, ...others } }), error);
}

async function transportException(transport: 'ws' | 'rpc', error: LockError): Promise<Error> {
  // If the package cannot be resolved, as in some bundles, Nest's filter reports an internal error instead.
  const Exception = await exceptions[transport]();
  if (Exception === undefined) return error;
  return logged(wrapAs(new Exception({ status: 'error', ...publicFields(error) }), error), error);
}

function logged(exception: Error, error: LockError): Error {
  if (isInternalError(error)) logger.error(error);
  return exception;
}

/** Whether the error indicates a bug or a lost lock, as opposed to routine contention. */
function isInternalError({ statusCode }: LockError): boolean {
  return statusCode === 500;
}

/** Client-facing messages for errors whose standard status text would not explain the problem. */
const CLIENT_MESSAGES: ReadonlyMap<string, string> = new Map([
  [LockErrorCode.IdempotencyConflict, 'A request with this idempotency key is still being processed'],
  [LockErrorCode.IdempotencyMismatch, 'This idempotency key was already used with a different request'],
  [
    LockErrorCode.IdempotencyNotReplayable,
    'The request with this idempotency key was processed, but its response is not available',
  ],
]);

/** Returns the fields that are safe to send to a client: never a key, a holder or a cause. */
function publicFields(error: LockError) {
  const { code, retryAfter } = error as LockError & { readonly retryAfter?: number };
  return { code, message: publicMessage(error), ...(retryAfter !== undefined && { retryAfter }) };
}

function publicMessage({ code, statusCode }: LockError): string {
  return CLIENT_MESSAGES.get(code) ?? STATUS_CODES[statusCode] ?? 'Error';
}

/** Whether the handler has `@EventPattern()`. */
export function isEvent(context: ExecutionContext): boolean {
  const EVENT = 2;
  return Reflect.getMetadata('microservices:handler_type', context.getHandler()) === EVENT;
}

// Nest does not log an `IntrinsicException`. Nest 10 lacks the class, so it logs these errors.
const QuietError = (common as { IntrinsicException?: new (message: string) => Error }).IntrinsicException ?? Error;

interface Response {
  readonly headersSent?: boolean;
  /** Node's response, which a Fastify reply wraps. */
  readonly raw?: { readonly headersSent?: boolean; statusCode: number };
  header?(name: string, value: string): unknown;
  /** Middleware on Fastify receives Node's response, which has no `header()`. */
  setHeader?(name: string, value: string): unknown;
}

/** Sets the `Retry-After` header of an HTTP response, unless the headers have been sent. */
function setRetryAfter(context: ExecutionContext, { retryAfter }: LockError & { readonly retryAfter?: number }): void {
  if (context.getType() !== 'http' || retryAfter === undefined) return;
  const response = context.switchToHttp().getResponse<Response>();
  if ((response.raw ?? response).headersSent === true) return;
  if (response.header) response.header('Retry-After', String(retryAfter));
  else response.setHeader?.('Retry-After', String(retryAfter));
}

/** Keeps Fastify from sending 200 if it responds before the exception is known. */
function setFallbackStatus(context: ExecutionContext, { statusCode }: LockError): void {
  if (context.getType() !== 'http') return;
  const { raw } = context.switchToHttp().getResponse<Response>();
  if (raw?.headersSent === false) raw.statusCode = statusCode;
}

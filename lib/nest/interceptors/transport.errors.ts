import * as common from '@nestjs/common';
import { HttpException, Logger, type ExecutionContext } from '@nestjs/common';
import { STATUS_CODES } from 'node:http';
import { isLockError, LockErrorCode, type LockError } from '../../core/errors/index.js';
import { REPLACES } from '../../core/errors/lock.error.js';
import type { LockErrorAnswer } from './lock.handling.js';

const logger = new Logger('LockInterceptor');

/** An error can pass several interceptors and then the filter. The first of them converts it. */
const converted = new WeakSet();

/** The exceptions of the transports. The `try` lets a bundler continue without a missing package. */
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

/** Whether `error` is a lock error that has not passed through {@link toTransportError}. */
export function isUnconverted(error: unknown): error is LockError {
  return isLockError(error) && !converted.has(error);
}

/**
 * Returns the exception to raise for an error that leaves a handler, and sets `Retry-After`. Other errors than lock errors are returned
 * unchanged. Never rejects: what the `errors` option throws is returned.
 */
export async function toTransportError(
  error: unknown,
  context: ExecutionContext,
  errors: LockErrorAnswer | undefined,
): Promise<unknown> {
  if (!isUnconverted(error)) return error;
  let raised: unknown;
  try {
    adviseRetry(context, error);
    raised = (await errors?.(error, context)) ?? (await exceptionFor(error, context));
  } catch (thrown) {
    raised = thrown;
  }
  if (raised instanceof Error) converted.add(raised);
  return raised;
}

/** The exception of the context's transport: its filters log all others, with their stack, as internal errors. */
async function exceptionFor(error: LockError, context: ExecutionContext): Promise<Error> {
  switch (context.getType<string>()) {
    case 'http':
      return logged(httpException(error), error);
    case 'graphql':
      return logged(graphqlError(error), error);
    case 'ws':
      return transportException('ws', error);
    case 'rpc':
      // The answer to an event is not sent but logged, so it should show everything.
      return isEvent(context) ? error : transportException('rpc', error);
    default:
      return error;
  }
}

/** Gives an exception the fields of a lock error, its `cause`, and its class for `instanceof`: filters for `LockContendedError` still catch it. */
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
  return wrapAs(new HttpException({ statusCode, message: publicText(error) }, statusCode), error);
}

// graphql sends the extensions of any error.
function graphqlError(error: LockError): Error {
  const { code, message, ...others } = publicFields(error);
  return wrapAs(Object.assign(new QuietError(message), { extensions: { code, ...others } }), error);
}

async function transportException(transport: 'ws' | 'rpc', error: LockError): Promise<Error> {
  // Where the package cannot be found from here, as in some bundles, Nest's filter makes an internal error of it.
  const Exception = await exceptions[transport]();
  if (Exception === undefined) return error;
  return logged(wrapAs(new Exception({ status: 'error', ...publicFields(error) }), error), error);
}

function logged(exception: Error, error: LockError): Error {
  if (isMistake(error)) logger.error(error);
  return exception;
}

/** A bug or a lost lock, no everyday contention. */
function isMistake({ statusCode }: LockError): boolean {
  return statusCode === 500;
}

/** Where the text of the status does not tell a client what is wrong with its request. */
const FOR_CLIENTS: ReadonlyMap<string, string> = new Map([
  [LockErrorCode.IdempotencyConflict, 'A request with this idempotency key is still being processed'],
  [LockErrorCode.IdempotencyMismatch, 'This idempotency key was used before, with another request'],
  [
    LockErrorCode.IdempotencyNotReplayable,
    'The request with this idempotency key was processed, but its response is not available',
  ],
]);

/** What clients may see: never a key, a holder or a cause. */
function publicFields(error: LockError) {
  const { code, retryAfter } = error as LockError & { readonly retryAfter?: number };
  return { code, message: publicText(error), ...(retryAfter !== undefined && { retryAfter }) };
}

function publicText({ code, statusCode }: LockError): string {
  return FOR_CLIENTS.get(code) ?? STATUS_CODES[statusCode] ?? 'Error';
}

/** Whether the handler has `@EventPattern()`. */
export function isEvent(context: ExecutionContext): boolean {
  const EVENT = 2;
  return Reflect.getMetadata('microservices:handler_type', context.getHandler()) === EVENT;
}

// Nest 10 has no such class, and logs these errors.
const QuietError = (common as { IntrinsicException?: new (message: string) => Error }).IntrinsicException ?? Error;

interface Response {
  readonly headersSent?: boolean;
  /** Fastify's replies wrap it. */
  readonly raw?: { readonly headersSent?: boolean };
  header?(name: string, value: string): unknown;
  /** Middleware on Fastify receives Node's response, which has no `header()`. */
  setHeader?(name: string, value: string): unknown;
}

/** Sends `Retry-After` to an HTTP client, unless the response has begun. */
function adviseRetry(context: ExecutionContext, { retryAfter }: LockError & { readonly retryAfter?: number }): void {
  if (context.getType() !== 'http' || retryAfter === undefined) return;
  const response = context.switchToHttp().getResponse<Response>();
  if ((response.raw ?? response).headersSent === true) return;
  if (response.header) response.header('Retry-After', String(retryAfter));
  else response.setHeader?.('Retry-After', String(retryAfter));
}

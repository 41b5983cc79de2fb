// What the client of a handler receives for an error of this package, and what is logged if there is no client.
import { BadRequestException, Logger, type ExecutionContext, type HttpException } from '@nestjs/common';
import { detailOf, isLockError, isLockException, LockErrorCode } from '../../core/errors/index.js';
import { printable } from '../../utils/printable.js';
import { throttledLog } from '../../utils/throttled-log.js';
import { isEventHandler } from '../nest-internals.js';
import { RequestAbandoned } from './current-request.js';
import { httpResponseOf, isClientGone } from './transports.js';

const logger = new Logger('LockInterceptor');

/** A handler of a gateway or a microservice. */
export interface MessageHandler {
  readonly transport: 'ws' | 'rpc';
  readonly method: object;
  /** The class and the method, for the log. */
  readonly name: string;
}

export function nameOf(context: ExecutionContext): string {
  return `${context.getClass().name}.${context.getHandler().name}`;
}

/**
 * Returns the error to throw for a handler. HTTP and GraphQL understand a `LockException` as it is.
 *
 * @param source see {@link throttledWarningOf}
 */
export async function exceptionFor(source: object, context: ExecutionContext, error: unknown): Promise<unknown> {
  if (!isLockException(error)) return error;
  const transport = context.getType();
  if (transport === 'ws' || transport === 'rpc')
    return messageExceptionFor(source, { transport, method: context.getHandler(), name: nameOf(context) }, error);

  if (isClientGone(context)) logUndelivered(source, nameOf(context), error);
  const response = httpResponseOf(context);
  if (response?.headersSent === false && error.retryAfter !== undefined)
    response.setHeader('Retry-After', String(error.retryAfter));
  return error;
}

/**
 * Returns the error to throw for the handler of a message. Gateways and microservices would report a `LockException`
 * as an internal error, so they get their own exception class. The error is also logged, because Nest would not log
 * it, and the sender may not await a reply.
 */
export async function messageExceptionFor(
  source: object,
  { transport, method, name }: MessageHandler,
  error: unknown,
): Promise<unknown> {
  if (!isLockException(error)) return error;
  if (transport === 'rpc' && isEventHandler(method)) {
    logger.error(error);
    return error;
  }
  warnOfFailure(source, `${name} could not handle a message`, error);
  const TransportException = await exceptionClassOf(transport);
  if (TransportException === undefined) return error;
  const { message, extensions } = error;
  const converted = new TransportException({ status: 'error', message, ...extensions });
  // An HTTP route may have called the handler. Nest's default filter recognizes the properties of `http-errors`.
  const status = error.getStatus();
  const properties = { cause: error, status, statusCode: status, expose: true };
  // Not enumerable, because a filter may send the whole exception to the client.
  for (const [property, value] of Object.entries(properties))
    Object.defineProperty(converted, property, { value, enumerable: false, writable: true, configurable: true });
  return converted;
}

async function exceptionClassOf(transport: 'ws' | 'rpc'): Promise<(new (error: object) => Error) | undefined> {
  // The `try` lets a bundler ignore a missing package.
  try {
    if (transport === 'ws') return (await import('@nestjs/websockets')).WsException;
    return (await import('@nestjs/microservices')).RpcException;
  } catch {
    // Other libraries use these types without the packages.
    return undefined;
  }
}

/** Logs the error of a call whose caller has gone, unless it is the cancellation that the application asked for. */
export function logUndelivered(source: object, name: string, error: unknown): void {
  const { cause } = Object(error) as { cause?: unknown };
  if (error instanceof RequestAbandoned || cause instanceof RequestAbandoned) return;
  warnOfFailure(source, `${name} failed after its caller had gone`, error);
}

/**
 * Logs that a route is not started because its body has been discarded, and returns the error that ends the request.
 * A handler that waited for the body would never end, and would keep its key.
 */
export function abandonForDiscardedBody(source: object, context: ExecutionContext): RequestAbandoned {
  const reason = 'it was not started, because the body of its request was discarded unread';
  logUndelivered(source, nameOf(context), new Error(reason));
  return new RequestAbandoned(reason);
}

/** Logs that a locked generator has kept its key until it was garbage-collected. */
export function logDroppedGenerator(source: object, callSite: string, key: string): void {
  throttledWarningOf(source)(
    'a dropped generator',
    () =>
      `${callSite}: its generator was dropped before its end, and kept "${key}" locked until it was garbage-collected. ` +
      'End each iteration, with for await or return(). To send it as a stream, use pipeline() instead of pipe().',
  );
}

/**
 * Logs the failure of a call, with a throttle for each class of error: the waiters of one key tend to fail together.
 *
 * @param source see {@link throttledWarningOf}
 */
function warnOfFailure(source: object, what: string, error: unknown): void {
  const { constructor } = Object(error) as { constructor?: { name: string } };
  throttledWarningOf(source)(`${what} with ${constructor?.name}`, () => `${what}: ${detailOf(error)}`);
}

const throttledWarnings = new WeakMap<object, ReturnType<typeof throttledLog>>();

/**
 * @param source the interceptor, module or handler that logs. Each has a throttle of its own, so that the applications
 *   of a process do not silence each other
 */
function throttledWarningOf(source: object): ReturnType<typeof throttledLog> {
  const warn = throttledWarnings.get(source) ?? throttledLog((line) => logger.warn(printable(line)));
  throttledWarnings.set(source, warn);
  return warn;
}

/**
 * Returns a 400 exception if `cause` means that the request yields no valid key, and otherwise `undefined`. Any other
 * error of a key function may be a bug, which must remain a 500.
 */
export function badRequestFor(cause: unknown): HttpException | undefined {
  if (!isLockError(cause, LockErrorCode.Key)) return undefined;
  return new BadRequestException('A value in the request is missing, invalid or too large', { cause });
}

const loggedRefusals = new WeakMap<object, Set<string>>();

/**
 * Logs the first request that a route refuses with a status. A client can send anything, but the route may be at fault
 * too.
 *
 * @param application an object that exists once in each application
 */
export function logRefusal(application: object, callSite: string, refusal: HttpException): void {
  const line = `${callSite} refused a request with status ${refusal.getStatus()}`;
  const logged = loggedRefusals.get(application) ?? new Set();
  if (logged.has(line)) return;
  loggedRefusals.set(application, logged.add(line));
  const reason = detailOf(refusal.cause).replace(`${callSite}: `, '');
  logger.warn(printable(`${line}, which is logged only once: ${reason}`));
}

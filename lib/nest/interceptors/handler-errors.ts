// What the client of a handler receives for an error of this package.
import { BadRequestException, type ExecutionContext, type HttpException } from '@nestjs/common';
import { isLockError, isLockException, LockErrorCode } from '../../core/errors/index.js';
import { isEventHandler } from '../nest-internals.js';
import { logFailedEvent, nameOf, logUndelivered, warnOfFailure } from './handler-log.js';
import { httpResponseOf, isClientGone } from './transports.js';

export interface MessageHandler {
  readonly transport: 'ws' | 'rpc';
  readonly method: object;
  readonly name: string;
}

/** Converts an error for a handler's transport. HTTP and GraphQL understand a `LockException` as it is. */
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
 * Gateways and microservices would report a `LockException` as an internal error, so they get their own exception
 * class. It is also logged, because Nest would not log it, and the sender may not await a reply.
 */
export async function messageExceptionFor(
  source: object,
  { transport, method, name }: MessageHandler,
  error: unknown,
): Promise<unknown> {
  if (!isLockException(error)) return error;
  if (transport === 'rpc' && isEventHandler(method)) {
    logFailedEvent(error);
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
    // Other libraries use these context types without the packages.
    return undefined;
  }
}

/** Converts an invalid key to a 400. Any other error of a key function may be a bug, and must remain a 500. */
export function badRequestFor(cause: unknown): HttpException | undefined {
  if (!isLockError(cause, LockErrorCode.Key)) return undefined;
  return new BadRequestException('A value in the request is missing, invalid or too large', { cause });
}

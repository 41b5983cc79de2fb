// What `LockInterceptor` needs to know about each of Nest's transports.
import { Logger, type ExecutionContext } from '@nestjs/common';
import { ServerResponse } from 'node:http';
import { Http2ServerResponse } from 'node:http2';
import type { LockException } from '../../core/errors/index.js';

const logger = new Logger('LockInterceptor');

/**
 * Returns Node's response to an HTTP request, or `undefined` for any other call. The type of a context does not prove a request:
 * `'http'` is also the default of `ExternalContextCreator`, with which libraries call handlers with arbitrary arguments.
 */
export function httpResponseOf(context: ExecutionContext): ServerResponse | Http2ServerResponse | undefined {
  if (context.getType() !== 'http') return undefined;
  // Avoids `switchToHttp()`, which allocates three functions per call.
  const response = context.getArgByIndex<{ readonly raw?: unknown } | null | undefined>(1);
  // A Fastify reply wraps Node's response.
  const raw = response?.raw ?? response;
  return raw instanceof ServerResponse || raw instanceof Http2ServerResponse ? raw : undefined;
}

/**
 * Prepares an exception for the client of a handler, and returns the exception to throw. HTTP and GraphQL understand it as it is.
 * Gateways and microservices would report an `HttpException` as an internal error, so they get their own exception class.
 */
export async function exceptionFor(context: ExecutionContext, exception: LockException): Promise<Error> {
  const response = httpResponseOf(context);
  if (response?.headersSent === false && exception.retryAfter !== undefined)
    response.setHeader('Retry-After', String(exception.retryAfter));

  if (isEventHandler(context)) {
    // No client receives the error of an event, and Nest does not log an HttpException.
    logger.error(exception);
    return exception;
  }
  const TransportException = await exceptionClassOf(context.getType());
  if (TransportException === undefined) return exception;
  const { message, extensions } = exception;
  const converted = new TransportException({ status: 'error', message, ...extensions });
  // Not enumerable, because a filter may send the whole exception to the client.
  return Object.defineProperty(converted, 'cause', { value: exception, enumerable: false, configurable: true });
}

async function exceptionClassOf(transport: string): Promise<(new (error: object) => Error) | undefined> {
  // The `try` lets a bundler ignore a missing package.
  try {
    if (transport === 'ws') return (await import('@nestjs/websockets')).WsException;
    if (transport === 'rpc') return (await import('@nestjs/microservices')).RpcException;
  } catch {
    // Other libraries use these types without the packages.
  }
  return undefined;
}

/** Whether the call is for a handler with `@EventPattern()`. */
function isEventHandler(context: ExecutionContext): boolean {
  const EVENT = 2;
  return (
    context.getType() === 'rpc' && Reflect.getMetadata('microservices:handler_type', context.getHandler()) === EVENT
  );
}

/** Whether the transport sends each value of a stream. HTTP and GraphQL wait for the last one. */
export function sendsEveryValue(context: ExecutionContext): boolean {
  return context.getType() === 'ws' || context.getType() === 'rpc';
}

// What `LockInterceptor` needs to know about each of Nest's transports.
import { ServerResponse } from 'node:http';
import { Http2ServerResponse } from 'node:http2';
import { Logger, type ExecutionContext } from '@nestjs/common';
import type { LockException } from '../../core/errors/index.js';
import { SharedListener } from '../../utils/shared-listener.js';
import { isEventHandler } from '../nest-internals.js';

const logger = new Logger('LockInterceptor');

/**
 * Returns Node's response to an HTTP request, or `undefined` for any other call. The type of a context does not prove a
 * request: `'http'` is also the default of `ExternalContextCreator`, with which libraries call handlers with arbitrary
 * arguments.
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
 * Prepares an exception for the client of a handler, and returns the exception to throw. HTTP and GraphQL understand it
 * as it is. Gateways and microservices would report an `HttpException` as an internal error, so they get their own
 * exception class.
 */
export async function exceptionFor(context: ExecutionContext, exception: LockException): Promise<Error> {
  const response = httpResponseOf(context);
  if (response?.headersSent === false && exception.retryAfter !== undefined)
    response.setHeader('Retry-After', String(exception.retryAfter));

  if (context.getType() === 'rpc' && isEventHandler(context.getHandler())) {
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

/** Whether the transport sends each value of a stream. HTTP and GraphQL wait for the last one. */
export function sendsEveryValue(context: ExecutionContext): boolean {
  return context.getType() === 'ws' || context.getType() === 'rpc';
}

/** An HTTP/1 or HTTP/2 response, or a socket. It emits `close` when the client disconnects. */
interface Connection {
  readonly writableEnded?: boolean;
  readonly writableFinished?: boolean;
  readonly destroyed?: boolean;
  /** Present on HTTP/2 streams only. */
  readonly aborted?: boolean;
  /** Present on HTTP/2 responses, which do not report `destroyed` themselves. */
  readonly stream?: { readonly destroyed?: boolean };
  /** Present on sockets only. A socket serves many requests, so its write state says nothing about this one. */
  readonly remoteAddress?: string;
  once(event: 'close', listener: () => void): unknown;
  removeListener(event: 'close', listener: () => void): unknown;
}

/** Fastify's requests and replies wrap Node's. */
interface Wrapped<T> {
  readonly raw?: T;
}

interface GraphqlContext {
  readonly res?: Connection & Wrapped<Connection>;
  readonly reply?: Wrapped<Connection>;
  /** Present even if the application defines no GraphQL context of its own. */
  readonly req?: Wrapped<{ readonly stream?: Connection }> & {
    readonly res?: Connection;
    readonly socket?: Connection;
  };
}

// One shared listener per connection, because many resolvers of one request may subscribe.
const closings = new SharedListener<Connection>((connection, listener) => {
  const onClose = () => {
    if (!wasResponseSent(connection)) listener();
  };
  connection.once('close', onClose);
  return () => connection.removeListener('close', onClose);
});

/** Returns whether the HTTP client of a call disconnected before the response was sent. */
export function isClientGone(context: ExecutionContext | undefined): boolean {
  const connection = connectionOf(context);
  return connection !== undefined && isClosed(connection) && !wasResponseSent(connection);
}

/**
 * Calls `callback` if the HTTP client of a call disconnects before the response is sent.
 *
 * @returns a function that stops listening, or `undefined` if there is no open connection
 */
export function onClientGone(context: ExecutionContext | undefined, callback: () => void): (() => void) | undefined {
  const connection = connectionOf(context);
  if (typeof connection?.once !== 'function' || isClosed(connection)) return undefined;
  return closings.add(connection, callback);
}

function isClosed({ destroyed, stream }: Connection): boolean {
  return destroyed === true || stream?.destroyed === true;
}

/** An aborted HTTP/2 stream also reports `writableFinished`, so `writableEnded` and `aborted` are checked as well. */
function wasResponseSent(connection: Connection): boolean {
  const { writableEnded, writableFinished, aborted } = connection;
  return writableEnded === true && writableFinished === true && aborted !== true && !('remoteAddress' in connection);
}

function connectionOf(context: ExecutionContext | undefined): Connection | undefined {
  switch (context?.getType<string>()) {
    case 'http':
      return httpResponseOf(context);
    case 'graphql': {
      const { res, reply, req } = context.getArgByIndex<GraphqlContext | undefined>(2) ?? {};
      return res?.raw ?? res ?? reply?.raw ?? req?.res ?? req?.raw?.stream ?? req?.socket;
    }
    default:
      return undefined;
  }
}

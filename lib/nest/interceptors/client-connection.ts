import type { ExecutionContext } from '@nestjs/common';
import { SharedListener } from '../../utils/shared-listener.js';
import { httpResponseOf } from './transports.js';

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

import type { ExecutionContext } from '@nestjs/common';
import { SharedListener } from '../../utils/shared-listener.js';

/** An HTTP response, over HTTP/1 or HTTP/2, or a socket: it closes when the client has gone. */
interface Connection {
  readonly writableEnded?: boolean;
  readonly writableFinished?: boolean;
  readonly destroyed?: boolean;
  /** Streams of HTTP/2 only. */
  readonly aborted?: boolean;
  /** HTTP/2 only, where the response itself does not show that it is gone. */
  readonly stream?: { readonly destroyed?: boolean };
  /** Sockets only: they serve other requests too. */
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
  /** Present also where the application makes no context of its own. */
  readonly req?: Wrapped<{ readonly stream?: Connection }> & {
    readonly res?: Connection;
    readonly socket?: Connection;
  };
}

// Many resolvers of one request may ask.
const closings = new SharedListener<Connection>((connection, listener) => {
  const onClose = () => {
    if (!wasAnswered(connection)) listener();
  };
  connection.once('close', onClose);
  return () => connection.removeListener('close', onClose);
});

/** Whether the HTTP client of a call has gone before it was answered. */
export function isClientGone(context: ExecutionContext | undefined): boolean {
  const connection = connectionOf(context);
  return connection !== undefined && isClosed(connection) && !wasAnswered(connection);
}

/** Calls back when the HTTP client of a call goes before it is answered. @returns a function that ends it, unless nothing can come */
export function onClientGone(context: ExecutionContext | undefined, callback: () => void): (() => void) | undefined {
  const connection = connectionOf(context);
  if (typeof connection?.once !== 'function' || isClosed(connection)) return undefined;
  return closings.add(connection, callback);
}

function isClosed({ destroyed, stream }: Connection): boolean {
  return destroyed === true || stream?.destroyed === true;
}

/** What is cut off counts as finished over HTTP/2; what nobody has ended was not answered. */
function wasAnswered(connection: Connection): boolean {
  const { writableEnded, writableFinished, aborted } = connection;
  return writableEnded === true && writableFinished === true && aborted !== true && !('remoteAddress' in connection);
}

function connectionOf(context: ExecutionContext | undefined): Connection | undefined {
  switch (context?.getType<string>()) {
    case 'http': {
      // At every wait: `switchToHttp()` makes three functions each time.
      const response = context.getArgByIndex<Connection & Wrapped<Connection>>(1);
      return response.raw ?? response;
    }
    case 'graphql': {
      const { res, reply, req } = context.getArgByIndex<GraphqlContext | undefined>(2) ?? {};
      return res?.raw ?? res ?? reply?.raw ?? req?.res ?? req?.raw?.stream ?? req?.socket;
    }
    default:
      return undefined;
  }
}

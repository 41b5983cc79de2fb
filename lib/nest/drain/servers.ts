import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { statSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { Server, type Socket } from 'node:net';
import { isTcpTransport } from '../nest-internals.js';

interface HttpMessage {
  readonly server: Server;
  readonly socket: Socket;
  readonly response: ServerResponse;
}

/**
 * Watches the servers through which requests reach the process, so that it can stop them without failing one.
 *
 * It uses the diagnostics channels of Node.js. Nest knows only one of the servers, whereas Fastify has one for each
 * address of `localhost`. And a second `request` listener would break programs that read their routes from the first.
 */
export class Servers {
  /** Each server, with the inode that its Unix socket had when it was first seen, if it has one. */
  readonly #known = new Map<Server, bigint | undefined>();
  /** The HTTP/2 servers that still have a session, which ends with its last stream. */
  readonly #closing = new Set<Server>();
  /** The last unfinished response of each HTTP/1 connection. Pipelined responses finish in order. */
  readonly #responses = new Map<Socket, ServerResponse | undefined>();
  #isStopped = false;

  readonly #subscriptions = Object.entries<(message: unknown) => void>({
    'tracing:net.server.listen:asyncEnd': (message) => this.#onListening((message as HttpMessage).server),
    'http.server.request.start': (message) => this.#onRequest(message as HttpMessage),
    'http.server.response.finish': (message) => this.#onFinish(message as HttpMessage),
  });

  constructor() {
    for (const [channel, listener] of this.#subscriptions) subscribe(channel, listener);
  }

  /** Whether an accepted request is running. */
  get isServing(): boolean {
    return this.#closing.size > 0 || this.#responses.values().some((response) => response && !isEventStream(response));
  }

  /** Frees the ports, as the end of the process would. Each connection closes after its next response. Idempotent. */
  stop(): void {
    this.#isStopped = true;
    for (const response of this.#responses.values()) if (response) response.shouldKeepAlive = false;
    for (const [server, inode] of this.#known) {
      // Closing a Unix socket deletes its path, which a successor may have taken over.
      if (!server.listening || socketInodeOf(server) !== inode) continue;
      // The signal alone would run no `close` listener. One may close what a running call needs, or listen again.
      server.removeAllListeners('close');
      if (isHttp2(server)) {
        this.#closing.add(server);
        server.close(() => this.#closing.delete(server));
      } else {
        // The close() of HTTP/1 also destroys idle connections, on which a request can be under way.
        Server.prototype.close.call(server);
      }
    }
  }

  /** Unlike `http.Server.closeIdleConnections()`, it keeps a connection whose response is still being sent. */
  closeIdleConnections(): void {
    for (const [socket, response] of this.#responses) if (response === undefined) socket.destroy();
  }

  close(): void {
    for (const [channel, listener] of this.#subscriptions) unsubscribe(channel, listener);
    this.#responses.clear();
  }

  #onListening(server: Server): void {
    // Any other server may be a tunnel to the database, which a running call needs.
    if (!isHttp1(server) && !isHttp2(server) && !isTcpTransport(server)) return;
    for (const other of this.#known.keys()) if (!other.listening) this.#known.delete(other);
    this.#known.set(server, socketInodeOf(server));
  }

  #onRequest({ server, socket, response }: HttpMessage): void {
    if (!this.#responses.has(socket)) {
      socket.once('close', () => this.#responses.delete(socket));
      // It may have been listening before the module started.
      this.#known.getOrInsertComputed(server, socketInodeOf);
    }
    this.#responses.set(socket, response);
    if (this.#isStopped) response.shouldKeepAlive = false;
  }

  #onFinish({ socket, response }: HttpMessage): void {
    if (this.#responses.get(socket) === response) this.#responses.set(socket, undefined);
  }
}

// Servers are recognized by their methods, because Node.js does not export the classes of HTTP/2.
const isHttp1 = (server: Server): boolean => 'closeIdleConnections' in server;
const isHttp2 = (server: Server): boolean => 'updateSettings' in server;

/** Returns the inode of the file at the path of a server's Unix socket. */
function socketInodeOf(server: Server): bigint | undefined {
  try {
    const address = server.address();
    return typeof address === 'string' ? statSync(address, { bigint: true }).ino : undefined;
  } catch {
    // The file has been deleted, or the socket is abstract.
    return undefined;
  }
}

/** The stream of an `EventSource` has no end to wait for, and its client reconnects. */
function isEventStream(response: ServerResponse): boolean {
  const { method, headers } = response.req;
  // getHeader() can miss what was passed to writeHead().
  const type = response.getHeader('content-type') ?? headers.accept;
  return method === 'GET' && String(type).startsWith('text/event-stream');
}

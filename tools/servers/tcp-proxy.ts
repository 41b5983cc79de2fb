import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** One direction of a connection. Delivers data and the end of the stream in order. */
class Pipe {
  readonly #queue: { readonly dueAt: number; readonly deliver: () => void }[] = [];
  #timer: NodeJS.Timeout | undefined;

  send(delay: number, deliver: () => void): void {
    this.#queue.push({ dueAt: performance.now() + delay, deliver });
    if (this.#timer === undefined) this.#flush();
  }

  #flush(): void {
    while (this.#queue[0] && this.#queue[0].dueAt <= performance.now()) this.#queue.shift()!.deliver();
    const [next] = this.#queue;
    this.#timer = next && setTimeout(() => this.#flush(), Math.max(0, next.dueAt - performance.now()));
  }
}

interface Connection {
  readonly client: Socket;
  readonly upstream: Socket;
  muted?: (reply: Buffer) => boolean;
  isHalfOpen?: boolean;
}

/** A TCP proxy to one server, with faults on demand. */
export class TcpProxy {
  /** The delay that the proxy adds to a request and its reply together, in ms. */
  roundTrip = 0;
  /** The rate at which the requests of all connections together are passed on. */
  bytesPerSecond = Infinity;

  readonly #server: Server;
  readonly #connections = new Set<Connection>();
  #isBlackHole = false;
  #dropsReplies = false;
  #refuses = false;
  #accepted = 0;
  #roundTrips = 0;
  /** The time at which the requests so far will have been passed on. */
  #busyUntil = 0;
  #replyFilter: ((reply: Buffer) => boolean) | undefined;
  #requestFilter: ((request: Buffer) => boolean) | undefined;
  #held: (() => void)[] = [];

  private constructor(
    private targetPort: number,
    private readonly targetHost: string,
  ) {
    this.#server = createServer((client) => this.#accept(client));
  }

  static async start(targetPort: number, targetHost = '127.0.0.1'): Promise<TcpProxy> {
    const proxy = new TcpProxy(targetPort, targetHost);
    proxy.#server.listen(0, '127.0.0.1');
    await once(proxy.#server, 'listening');
    return proxy;
  }

  /** Also accepts connections on a Unix socket in a new folder, until {@link stop}. Returns the socket's path. */
  async listenOnSocket(name = 'server.sock'): Promise<string> {
    const folder = mkdtempSync(join(tmpdir(), 'proxy-'));
    const path = join(folder, name);
    const server = createServer((client) => this.#accept(client)).listen(path);
    this.#server.once('close', () => {
      server.close();
      rmSync(folder, { recursive: true, force: true });
    });
    await once(server, 'listening');
    return path;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** The number of open connections. */
  get connections(): number {
    return this.#connections.size;
  }

  /** The number of connections accepted so far. */
  get accepted(): number {
    return this.#accepted;
  }

  /** The number of requests so far that a client has sent after a reply. */
  get roundTrips(): number {
    return this.#roundTrips;
  }

  /**
   * Sends new connections to another server, as the address of a managed database does. Open connections stay where
   * they are.
   */
  pointAt(port: number): void {
    this.targetPort = port;
  }

  /** Discards all replies until {@link heal}. Requests still reach the server. */
  dropReplies(): void {
    this.#dropsReplies = true;
  }

  /** Discards the next chunk of a reply that `matches`. Resolves when it has arrived. */
  dropNextReply(matches: (reply: Buffer) => boolean = () => true): Promise<void> {
    return new Promise((resolve) => {
      this.#replyFilter = (reply) => {
        if (!matches(reply)) return true;
        this.#replyFilter = undefined;
        resolve();
        return false;
      };
    });
  }

  /**
   * Holds back the next chunk of a request that `matches`, as a slow path does to one of several connections.
   *
   * @param keepOriginal passes the request on at once, and holds back a copy
   * @returns a function that delivers it on a new connection, and resolves when the server has replied
   */
  delayNextRequest(
    matches: (request: Buffer) => boolean,
    { keepOriginal = false }: { readonly keepOriginal?: boolean } = {},
  ): Promise<() => Promise<void>> {
    return new Promise((resolve) => {
      this.#requestFilter = (request) => {
        if (!matches(request)) return true;
        this.#requestFilter = undefined;
        resolve(async () => {
          const socket = connect(this.targetPort, this.targetHost);
          socket.write(request);
          await once(socket, 'data');
          socket.destroy();
        });
        return keepOriginal;
      };
    });
  }

  /** Discards matching replies on the connections that are open now, for as long as they last. */
  mute(matches: (reply: Buffer) => boolean): void {
    for (const connection of this.#connections) connection.muted = matches;
  }

  /** Holds back all traffic until {@link heal}, and keeps connections open, as in a partition. */
  blackHole(): void {
    this.#isBlackHole = true;
  }

  /**
   * Silences the open connections for good, as a NAT gateway does that has dropped their state. The server sees them
   * close, and the clients see nothing. New connections work.
   */
  halfOpen(): void {
    for (const connection of this.#connections) {
      connection.isHalfOpen = true;
      connection.upstream.destroy();
    }
  }

  /** Like {@link cut}, but only the clients see their connections close. The server hears nothing. */
  cutClients(): void {
    this.#refuses = true;
    for (const connection of this.#connections) {
      connection.isHalfOpen = true;
      connection.client.destroy();
    }
  }

  /** Closes every connection, and refuses new ones until {@link heal}. */
  cut({ refuse = true }: { readonly refuse?: boolean } = {}): void {
    this.#refuses = refuse;
    for (const { client, upstream } of this.#connections) {
      client.destroy();
      upstream.destroy();
    }
  }

  /** Passes all traffic again. What a black hole has held back is delivered late, as TCP would do. */
  heal(): void {
    this.#isBlackHole = false;
    this.#dropsReplies = false;
    this.#refuses = false;
    this.#replyFilter = undefined;
    for (const send of this.#held.splice(0)) send();
  }

  async stop(): Promise<void> {
    this.cut();
    this.#server.close();
    await once(this.#server, 'close');
  }

  #accept(client: Socket): void {
    if (this.#refuses) {
      client.destroy();
      return;
    }
    this.#accepted += 1;
    const upstream = connect(this.targetPort, this.targetHost);
    const connection: Connection = { client, upstream };
    this.#connections.add(connection);
    this.#forward(connection, client, upstream, (request) => this.#requestFilter?.(request) ?? true);
    this.#forward(connection, upstream, client, (reply) => {
      if (connection.muted?.(reply) || this.#replyFilter?.(reply) === false) return false;
      return this.#isBlackHole || !this.#dropsReplies;
    });
    let hasReply = false;
    upstream.prependListener('data', () => (hasReply = true));
    client.prependListener('data', () => {
      if (hasReply) this.#roundTrips += 1;
      hasReply = false;
    });
    client.on('close', () => this.#connections.delete(connection));
  }

  /** Returns the time until a request of that size has been passed on, in ms. */
  #transmit(bytes: number): number {
    const now = performance.now();
    this.#busyUntil = Math.max(this.#busyUntil, now) + (1_000 * bytes) / this.bytesPerSecond;
    return this.#busyUntil - now;
  }

  #forward(connection: Connection, from: Socket, to: Socket, passes: (data: Buffer) => boolean): void {
    const pipe = new Pipe();
    const send = (deliver: () => void, bytes = 0): void =>
      pipe.send(this.roundTrip / 2 + (from === connection.client ? this.#transmit(bytes) : 0), () => {
        if (!connection.isHalfOpen && !to.destroyed) deliver();
      });
    from.setNoDelay(true);
    from.on('data', (data: Buffer) => {
      if (!passes(data)) return;
      const write = (): void => send(() => to.write(data), data.length);
      if (this.#isBlackHole) this.#held.push(write);
      else write();
    });
    from.on('error', () => undefined);
    from.on('close', () => send(() => to.destroy()));
  }
}

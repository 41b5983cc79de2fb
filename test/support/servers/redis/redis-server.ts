import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp } from 'node:fs/promises';
import { connect, createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ServerProcess } from '../server-process.js';
import { TestServer } from '../test-server.js';

export interface RedisServerOptions {
  /** Further arguments, such as `['--requirepass', 'secret']`. */
  readonly args?: readonly string[];
  /** The path of the binary. Default: `redis-server`. */
  readonly binary?: string | undefined;
  /** Keeps the data over a restart. */
  readonly persist?: boolean;
  /** Files of a certificate: the server then speaks TLS only. */
  readonly tls?: { readonly key: string; readonly cert: string };
}

/** A redis-server of one's own, on a free port, in a temporary folder. */
export class RedisServer extends TestServer {
  private constructor(
    port: number,
    folder: string,
    private readonly options: RedisServerOptions,
  ) {
    super(port, folder);
  }

  static async start(options: RedisServerOptions = {}): Promise<RedisServer> {
    const folder = await mkdtemp(join(tmpdir(), 'redis-test-'));
    const server = new RedisServer(await freePort(), folder, options);
    await server.run();
    return server;
  }

  get url(): string {
    return `${this.options.tls ? 'rediss' : 'redis'}://127.0.0.1:${this.port}`;
  }

  /** Starts it again, on the same port, after {@link kill}. */
  async run(): Promise<void> {
    const { args = [], persist = false, binary = 'redis-server' } = this.options;
    const data = persist ? ['--appendonly', 'yes', '--appendfsync', 'always'] : ['--save', '', '--appendonly', 'no'];
    const all = [...this.#listening(), '--bind', '127.0.0.1', '--dir', this.folder, ...data, ...args];
    this.process = new ServerProcess(binary, all);
    await this.process.until((output) => /Ready to accept connections/.test(output));
  }

  #listening(): string[] {
    const { tls } = this.options;
    if (!tls) return ['--port', String(this.port)];
    const files = ['--tls-key-file', tls.key, '--tls-cert-file', tls.cert, '--tls-ca-cert-file', tls.cert];
    return ['--port', '0', '--tls-port', String(this.port), '--tls-auth-clients', 'no', ...files];
  }
}

// Below those that systems give to outgoing connections, which would take a port again before its server listens, or
// restarts.
const FIRST_PORT = 10_000;
const LAST_PORT = 32_000;

// Each worker has ports of its own, and takes one after the other: a port may be free only because its server does not
// listen yet, or restarts.
const MOST_WORKERS = 16;
const PORTS = Math.floor((LAST_PORT - FIRST_PORT) / MOST_WORKERS);
const FIRST_OF_WORKER = FIRST_PORT + (Number(process.env['JEST_WORKER_ID'] ?? 0) % MOST_WORKERS) * PORTS;
let next = randomInt(PORTS);

export async function freePort(): Promise<number> {
  for (;;) {
    const server = createServer().listen(FIRST_OF_WORKER + (next++ % PORTS), '127.0.0.1');
    try {
      await once(server, 'listening');
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE') continue;
      throw error;
    }
    const { port } = server.address() as AddressInfo;
    server.close();
    await once(server, 'close');
    return port;
  }
}

/** Whether somebody listens on `port`. */
export async function isListening(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1');
  try {
    await once(socket, 'connect');
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}

/** The server that TEST_REDIS_URL names, or else one of one's own. `stop` ends only the latter. */
export async function sharedRedis(): Promise<{ readonly url: string; stop(): Promise<void> }> {
  const url = process.env['TEST_REDIS_URL'];
  if (url) return { url, stop: async () => undefined };
  const server = await RedisServer.start();
  return { url: server.url, stop: () => server.stop() };
}

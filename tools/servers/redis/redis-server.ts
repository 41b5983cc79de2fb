import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from '../ports.js';
import { ServerProcess } from '../server-process.js';
import { TestServer } from '../test-server.js';

export interface RedisServerOptions {
  /** Further arguments, such as `['--requirepass', 'secret']`. */
  readonly args?: readonly string[];
  /** The path of the binary. Default: `redis-server`. */
  readonly binary?: string | undefined;
  /** The path of a redis.conf, which replaces the default settings for persistence. */
  readonly configFile?: string;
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
    const { args = [], persist = false, binary = 'redis-server', configFile } = this.options;
    const data = persist ? ['--appendonly', 'yes', '--appendfsync', 'always'] : ['--save', '', '--appendonly', 'no'];
    const settings = configFile === undefined ? data : [configFile];
    const all = [...settings, ...this.#listening(), '--bind', '127.0.0.1', '--dir', this.folder, ...args];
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

/** The server that TEST_REDIS_URL names, or else one of one's own. `stop` ends only the latter. */
export async function sharedRedis(): Promise<{ readonly url: string; stop(): Promise<void> }> {
  const url = process.env['TEST_REDIS_URL'];
  if (url) return { url, stop: async () => undefined };
  const server = await RedisServer.start();
  return { url: server.url, stop: () => server.stop() };
}

import { TcpProxy } from './tcp-proxy.js';
import type { TestServer } from './test-server.js';

/** A server behind a proxy: what the conformance suite and the fault tests break. */
export abstract class ProxiedServer<S extends TestServer> {
  constructor(
    readonly proxy: TcpProxy,
    /** `undefined`: the server is that of the environment, and not ours to stop. */
    readonly server: S | undefined,
    protected readonly target: URL,
  ) {}

  /** By way of the proxy. */
  get url(): string {
    const url = new URL(this.target);
    url.hostname = '127.0.0.1';
    url.port = String(this.proxy.port);
    return url.href;
  }

  /** Past the proxy. */
  get directUrl(): string {
    return this.target.href;
  }

  async stop(): Promise<void> {
    await this.proxy.stop();
    await this.server?.stop();
  }
}

/**
 * Puts a proxy before the server that the environment names, or else before one of one's own.
 *
 * @param variable such as `TEST_REDIS_URL`
 * @param usualPort where a URL has none
 */
export async function behindProxy<S extends TestServer>(
  variable: string,
  usualPort: number,
  start: () => Promise<S>,
): Promise<[proxy: TcpProxy, server: S | undefined, target: URL]> {
  const foreign = process.env[variable];
  const server = foreign ? undefined : await start();
  const target = new URL(server?.url ?? foreign!);
  return [await TcpProxy.start(Number(target.port || usualPort), target.hostname), server, target];
}

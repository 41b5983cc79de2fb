import type { ConformanceHooks } from '../../../../lib/testing/index.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { behindProxy, ProxiedServer } from '../../../../tools/servers/proxied-server.js';
import { proxyFaults } from '../proxy-faults.js';

/** A Redis behind a proxy: what the conformance suite and the fault tests break. */
export class RedisBackend extends ProxiedServer<RedisServer> {
  static async start(): Promise<RedisBackend> {
    return new RedisBackend(...(await behindProxy('TEST_REDIS_URL', 6379, () => RedisServer.start())));
  }

  hooks(): ConformanceHooks {
    const { server } = this;
    return {
      ...proxyFaults(this.proxy, this.server),
      loseData: server ? () => server.restart() : 'not applicable: the server of TEST_REDIS_URL is not ours to restart',
    };
  }
}

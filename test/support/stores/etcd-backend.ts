import type { ConformanceHooks } from '../../../lib/testing/index.js';
import { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { behindProxy, ProxiedServer } from '../../../tools/servers/proxied-server.js';
import { proxyFaults } from './proxy-faults.js';

/** An etcd behind a proxy: what the conformance suite and the fault tests break. */
export class EtcdBackend extends ProxiedServer<EtcdServer> {
  static async start(): Promise<EtcdBackend> {
    return new EtcdBackend(...(await behindProxy('TEST_ETCD_URL', 2379, () => EtcdServer.start())));
  }

  /** By way of the proxy. */
  override get url(): string {
    return `http://127.0.0.1:${this.proxy.port}`;
  }

  /** Past the proxy. */
  override get directUrl(): string {
    return this.target.origin;
  }

  hooks(): ConformanceHooks {
    return {
      ...proxyFaults(this.proxy, this.server),
      loseData:
        'not applicable: a cluster of which a majority has lost its data is another cluster, which counts from 1',
    };
  }
}

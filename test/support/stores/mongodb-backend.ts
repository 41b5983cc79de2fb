import type { ConformanceHooks } from '../../../lib/testing/index.js';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { behindProxy, ProxiedServer } from '../../../tools/servers/proxied-server.js';
import type { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import { proxyFaults } from './proxy-faults.js';

/** A MongoDB server behind a proxy, which the conformance suite and the fault tests break. */
export class MongodbBackend extends ProxiedServer<MongodbServer> {
  static async start(): Promise<MongodbBackend> {
    return new MongodbBackend(...(await behindProxy('TEST_MONGODB_URL', 27_017, () => MongodbServer.start())));
  }

  /** By way of the proxy, also if the server is a member of a replica set, whose addresses the driver would use. */
  override get url(): string {
    const url = new URL(super.url);
    url.searchParams.set('directConnection', 'true');
    return url.href;
  }

  hooks(): ConformanceHooks {
    const { proxy, server } = this;
    return {
      ...proxyFaults(proxy, server),
      loseData:
        server === undefined
          ? 'not applicable: the server is not ours to empty'
          : async () => {
              await server.command({ dropDatabase: 1 }, 'locks');
              proxy.cut({ refuse: false });
            },
    };
  }
}

/** Makes the server behind a proxy report another version, until the proxy is healed. */
export function reportWireVersion(proxy: TcpProxy, version: number): void {
  const field = '\x10maxWireVersion\0';
  // Changes every reply, and drops none.
  void proxy.dropNextReply((reply) => {
    if (reply.includes(field)) reply.writeInt32LE(version, reply.indexOf(field) + field.length);
    return false;
  });
}

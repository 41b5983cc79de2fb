import { readFileSync } from 'node:fs';
import type { ConformanceHooks } from '../../../../lib/testing/index.js';
import { until } from '../../time.js';
import { proxyFaults } from '../proxy-faults.js';
import { RedisClusterNode } from '../../../../tools/servers/redis/redis-cluster-node.js';
import { RestrictingProxy, type Restrictions } from '../../../../tools/servers/redis/restricting-proxy.js';

/** The arguments of a server that has no pub/sub commands. */
export const WITHOUT_PUB_SUB = ['publish', 'subscribe', 'unsubscribe'].flatMap((name) => [
  '--rename-command',
  name,
  '',
]);

// From "Supported and restricted commands" in the ElastiCache User Guide.
const UNAVAILABLE =
  /^(CONFIG|DEBUG|FCALL|FUNCTION|KEYS|MEMORY|MONITOR|OBJECT|PSUBSCRIBE|PUNSUBSCRIBE|WAIT|CLIENT (ID|INFO|KILL|LIST|TRACKING))\b/i;

const SERVERLESS: Restrictions = {
  command(name, args) {
    if (UNAVAILABLE.test(`${name} ${args[0]}`)) return new Error(`ERR unknown command '${name.toLowerCase()}'`);
    if (name.startsWith('EVAL') && args[1] === '0')
      return new Error('ERR Lua scripts without any input keys are not supported.');
    return /^(PUBLISH|SUBSCRIBE|UNSUBSCRIBE)$/.test(name) ? [`S${name}`, ...args] : undefined;
  },
  // With a shebang, Redis checks that a script stays in one slot. It allows no SAVE in scripts.
  script: (source) => `#!lua\n${source.replaceAll("'PUBLISH'", "'SPUBLISH'").replaceAll("'TIME'", "'SAVE'")}`,
  reply: (text) =>
    text.replace(
      /\$\d+\r\ns(message|subscribe|unsubscribe)\r\n/g,
      (_, kind: string) => `$${kind.length}\r\n${kind}\r\n`,
    ),
};

/** Hides the fields of INFO whose names match `pattern`. Renaming them keeps the length of the reply. */
export function withoutFields(pattern: string): Restrictions {
  return { reply: (text) => text.replace(new RegExp(`^(${pattern}):`, 'gm'), (field) => `_${field.slice(1)}`) };
}

/** Imitates ElastiCache Serverless: one cluster node with all slots, sharded pub/sub, and restricted commands. */
export class ServerlessRedis {
  private constructor(
    readonly node: RedisClusterNode,
    private readonly restricting: RestrictingProxy,
  ) {}

  static async start(): Promise<ServerlessRedis> {
    const node = await RedisClusterNode.start(60_000);
    await node.send('CLUSTER', 'ADDSLOTSRANGE', '0', '16383');
    const serverless = new ServerlessRedis(node, await RestrictingProxy.start(node.server.port, SERVERLESS));
    node.proxy.pointAt(serverless.restricting.port);
    await serverless.#untilUp();
    return serverless;
  }

  get address(): { readonly host: string; readonly port: number } {
    return { host: '127.0.0.1', port: this.node.proxy.port };
  }

  get url(): string {
    return `redis://127.0.0.1:${this.address.port}`;
  }

  hooks(): ConformanceHooks {
    const { node } = this;
    const loseData = async (): Promise<void> => {
      await node.server.restart();
      await this.#untilUp();
    };
    return { ...proxyFaults(node.proxy, node.server), loseData };
  }

  async stop(): Promise<void> {
    await this.node.stop();
    await this.restricting.stop();
  }

  #untilUp(): Promise<void> {
    return until(async () => (await this.node.info('cluster'))['cluster_state'] === 'ok');
  }
}

/** Returns the rules of a user in the guide, such as `['on', '>password', …]`. */
export function documentedAcl(user: 'locks' | 'records' | 'redlock'): string[] {
  const guide = readFileSync('docs/guides/hosted-services.md', 'utf8');
  return new RegExp(`^ACL SETUSER ${user} (.*(?:\n  .*)*)`, 'm').exec(guide)![1]!.split(/\s+/);
}

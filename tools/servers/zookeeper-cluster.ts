import { setTimeout as sleep } from 'node:timers/promises';
import { freePort } from './ports.js';
import { TcpProxy } from './tcp-proxy.js';
import { ZookeeperServer } from './zookeeper-server.js';

export interface ZookeeperClusterOptions {
  readonly config?: readonly string[];
  /** Puts a proxy on each link from a follower to its leader. Elections do not use these links. */
  readonly proxied?: boolean;
}

interface Ports {
  readonly client: number;
  readonly quorum: number;
  readonly election: number;
}

/** The proxy through which the member at index `from` follows the one at index `to`. */
interface Link {
  readonly from: number;
  readonly to: number;
  readonly proxy: TcpProxy;
}

const SIZE = 3;

/** Three ZooKeeper servers of one's own. */
export class ZookeeperCluster {
  private constructor(
    readonly members: readonly ZookeeperServer[],
    private readonly links: readonly Link[],
  ) {}

  static async start({ config = [], proxied = false }: ZookeeperClusterOptions = {}): Promise<ZookeeperCluster> {
    const ports: Ports[] = [];
    for (let id = 1; id <= SIZE; id += 1) {
      ports.push({ client: await freePort(), quorum: await freePort(), election: await freePort() });
    }
    const links = proxied ? await linksBetween(ports) : [];
    const members = await Promise.all(
      ports.map(({ client }, index) => {
        const seen = ports.map((port, other) => {
          const proxy = links.find(({ from, to }) => from === index && to === other)?.proxy;
          return `server.${other + 1}=127.0.0.1:${proxy?.port ?? port.quorum}:${port.election}`;
        });
        return ZookeeperServer.prepare({ config, member: { id: index + 1, port: client, servers: seen } });
      }),
    );
    const cluster = new ZookeeperCluster(members, links);
    try {
      for (const member of members) member.launch();
      await cluster.ready();
      return cluster;
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  }

  get url(): string {
    return this.members.map(({ url }) => url).join(',');
  }

  /** Returns the proxies on the links between `member` and the others. */
  proxiesOf(member: ZookeeperServer): TcpProxy[] {
    const index = this.members.indexOf(member);
    return this.links.filter(({ from, to }) => from === index || to === index).map(({ proxy }) => proxy);
  }

  /** Waits until all of `members` serve clients. */
  async ready(members: readonly ZookeeperServer[] = this.members, limit = 60_000): Promise<void> {
    const end = performance.now() + limit;
    for (const member of members) {
      while ((await modeOf(member)) === undefined) {
        if (performance.now() > end) throw new Error('the ZooKeeper ensemble did not become ready');
        await sleep(50);
      }
    }
  }

  async leader(): Promise<ZookeeperServer> {
    for (;;) {
      const modes = await Promise.all(this.members.map(modeOf));
      const leader = this.members[modes.indexOf('leader')];
      if (leader) return leader;
      await sleep(50);
    }
  }

  /** Whether all followers are in sync. Only the leader knows: one that it has dropped still reports its old mode. */
  async isWhole(): Promise<boolean> {
    const reports = await Promise.all(this.members.map((member) => member.ask('mntr').catch(() => '')));
    return reports.some((report) => report.includes(`zk_synced_followers\t${SIZE - 1}\n`));
  }

  async stop(): Promise<void> {
    await Promise.all(this.members.map((member) => member.stop()));
    await Promise.all(this.links.map(({ proxy }) => proxy.stop()));
  }
}

async function linksBetween(ports: readonly Ports[]): Promise<Link[]> {
  const links: Link[] = [];
  for (const from of ports.keys())
    for (const [to, { quorum }] of ports.entries())
      if (from !== to) links.push({ from, to, proxy: await TcpProxy.start(quorum) });
  return links;
}

async function modeOf(member: ZookeeperServer): Promise<string | undefined> {
  const reply = await member.ask('srvr').catch(() => '');
  return /^Mode: (leader|follower)/m.exec(reply)?.[1];
}

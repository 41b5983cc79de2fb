import { Etcd3 } from 'etcd3';
import mysql, { type RowDataPacket } from 'mysql2/promise';
import type { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { ADMIN, type MongodbServer } from '../../../tools/servers/mongodb-server.js';
import type { PostgresServer } from '../../../tools/servers/postgres-server.js';
import type { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import type { TestServer } from '../../../tools/servers/test-server.js';
import type { ZookeeperServer } from '../../../tools/servers/zookeeper-server.js';
import { BLOCKER } from './outages.js';

/** Something that the workers occupy on a server, as that server counts it. */
export interface Gauge {
  readonly name: string;
  /** What the store's documentation allows each process. */
  readonly limit: number;
  /** Whether the limit applies only while the server can be reached. */
  readonly exceptDuringFaults?: boolean;
  readonly read: () => Promise<number>;
}

/** @param nodes each sends `CLIENT LIST` to one node. The limit applies to every node. */
export function redisConnections(nodes: readonly (() => Promise<unknown>)[], limit: number): Gauge {
  const others = / flags=[MS]| name=sentinel-| cmd=client\|list/;
  const count = (list: unknown) =>
    String(list)
      .split('\n')
      .filter((client) => client !== '' && !others.test(client)).length;
  return {
    name: 'connections',
    limit,
    read: async () => Math.max(...(await Promise.all(nodes.map((list) => list().then(count))))),
  };
}

export function postgresSessions(server: PostgresServer, limit: number): Gauge {
  const sql = `SELECT FROM pg_stat_activity
    WHERE backend_type = 'client backend' AND pid <> pg_backend_pid() AND application_name <> '${BLOCKER}'`;
  return { name: 'sessions', limit, read: async () => (await server.query(sql)).length };
}

export function mysqlSessions(server: TestServer, limit: number): Gauge {
  const read = async () => {
    const root = await mysql.createConnection(server.url);
    try {
      const sql = `SELECT ID FROM information_schema.PROCESSLIST WHERE USER = 'app'`;
      return (await root.query<RowDataPacket[]>(sql))[0].length;
    } finally {
      await root.end();
    }
  };
  return { name: 'sessions', limit, read };
}

/** The limit applies to every server. Members of a replica set connect to each other with another driver. */
export function mongodbConnections(servers: readonly MongodbServer[], limit: number): Gauge {
  const pipeline = [
    { $currentOp: { idleConnections: true } },
    { $match: { 'clientMetadata.driver.name': 'nodejs', appName: { $ne: ADMIN } } },
    { $count: 'count' },
  ];
  const count = async (server: MongodbServer): Promise<number> => {
    const { cursor } = await server.command({ aggregate: 1, pipeline, cursor: {} });
    return Number(cursor.firstBatch[0]?.count ?? 0);
  };
  return { name: 'connections', limit, read: async () => Math.max(...(await Promise.all(servers.map(count)))) };
}

/** etcd has no metric for connections, so its sockets are counted at their other end, in the proxies. */
export function etcdGauges(members: readonly EtcdServer[], proxies: readonly (readonly TcpProxy[])[]): Gauge[] {
  const sockets = (member: number) => proxies.reduce((sum, ofWorker) => sum + ofWorker[member]!.connections, 0);
  const leases = async () => {
    const client = new Etcd3({ hosts: members[0]!.url });
    try {
      return (await client.leaseClient.leaseLeases({ deadline: Date.now() + 2_000 })).leases.length;
    } finally {
      client.close();
    }
  };
  return [
    {
      name: 'connections',
      limit: 1,
      // gRPC cannot abort a handshake, so each attempt on a silent member stays open until that member replies.
      exceptDuringFaults: true,
      read: async () => Math.max(...members.map((_, index) => sockets(index))),
    },
    { name: 'leases', limit: 2, read: leases },
  ];
}

export function zookeeperGauges(members: readonly ZookeeperServer[]): Gauge[] {
  const connections = async () =>
    (await Promise.all(members.map((member) => member.ask('cons')))).join().split('sid=').length - 1;
  const sessions = async () => Number(/^zk_global_sessions\s+(\d+)/m.exec(await members[0]!.ask('mntr'))?.[1]);
  return [
    { name: 'connections', limit: 1, read: connections },
    { name: 'sessions', limit: 2, read: sessions },
  ];
}

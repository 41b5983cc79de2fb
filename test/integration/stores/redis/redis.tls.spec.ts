import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import { Redis as Iovalkey } from 'iovalkey';
import { createClient as createClient5 } from 'redis5';
import { storeFromUrl } from '../../../../lib/cli/store-from-url.js';
import { redlockStore } from '../../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore, type RedisStoreOptions } from '../../../../lib/stores/redis/store/index.js';
import { freePort, isListening } from '../../../../tools/servers/ports.js';
import { RedisSentinelProcess } from '../../../../tools/servers/redis/redis-sentinel-process.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { startAll } from '../../../../tools/servers/server-process.js';
import { clientOfAddress } from '../../../support/stores/redis/installed-clients.js';
import { createClient, createCluster, createSentinel } from '../../../support/stores/redis/node-redis.js';
import { until } from '../../../support/time.js';
import { WorkerProcess } from '../../../support/workers/worker-process.js';
import type { HandshakesCommands, HandshakesConfig, Topology } from './redis-handshakes.worker.js';
import { PATIENT, rotationCase, tlsCases, trusting, useCertificate, type TlsSettings } from '../tls-cases.js';

const certificate = await useCertificate();
const start = (...args: string[]) =>
  RedisServer.start({ tls: certificate, args: ['--tls-auth-clients', 'yes', '--appendonly', 'yes', ...args] });

const cluster = await start(
  ...['--cluster-enabled', 'yes', '--tls-cluster', 'yes', '--cluster-port', String(await freePort())],
  ...['--cluster-announce-ip', '127.0.0.1'],
);
const nodes = await startAll(3, () => start());
const { port } = nodes[0]!;
const sentinelPort = await freePort();
const startSentinel = () =>
  RedisSentinelProcess.start([
    ...['port 0', `tls-port ${sentinelPort}`, 'tls-replication yes'],
    ...[`tls-key-file ${certificate.key}`, `tls-cert-file ${certificate.cert}`, `tls-ca-cert-file ${certificate.cert}`],
    `sentinel monitor main 127.0.0.1 ${port} 1`,
  ]);
let sentinel = await startSentinel();
afterAll(() => Promise.all([cluster, sentinel, ...nodes].map((server) => server.stop())));

beforeAll(async () => {
  const admin = new Redis({ port: cluster.port, tls: trusting(certificate) });
  try {
    await admin.call('CLUSTER', 'ADDSLOTSRANGE', '0', '16383');
    await until(async () => (await admin.cluster('INFO')).includes('cluster_state:ok'));
  } finally {
    admin.disconnect();
  }
  await until(() => isListening(sentinelPort));
});

const urlOf = (host: string) => `rediss://${host}:${port}`;
const urlsOf = (host: string) => nodes.map((node) => `rediss://${host}:${node.port}`);
const socketOf = (tls: TlsSettings) => ({ ...tls, tls: true as const });
const announcedAs = (host: string, port: number) => ({ [`127.0.0.1:${port}`]: { host, port } });
const storeOf = (client: RedisStoreOptions['client']) => redisStore({ client, ...PATIENT });
const PATIENT_NODES = { nodeTimeout: '20s', connectTimeout: '20s' } as const;
const lazy = { lazyConnect: true };

tlsCases(certificate, {
  withSettings: {
    'a URL': (host, tls) => redisStore({ url: urlOf(host), options: { tls }, ...PATIENT }),
    'a host and a port': (host, tls) => redisStore({ options: { host, port, tls }, ...PATIENT }),
    'a URL with only node-redis installed': async (host, tls) =>
      storeOf(await clientOfAddress('node-redis 6', { url: urlOf(host), options: { tls } })),
    'a client of ioredis 6': (host, tls) => storeOf(new Redis({ host, port, tls, ...lazy })),
    'a client of ioredis 5': (host, tls) => storeOf(new Redis5({ host, port, tls, ...lazy })),
    'a client of iovalkey': (host, tls) => storeOf(new Iovalkey({ host, port, tls, ...lazy })),
    'a client of node-redis 6': (host, tls) => storeOf(createClient({ url: urlOf(host), socket: socketOf(tls) })),
    'a client of node-redis 5': (host, tls) => storeOf(createClient5({ socket: { host, port, ...socketOf(tls) } })),
    'a Sentinel client of ioredis': (host, tls) =>
      storeOf(
        new Redis({
          name: 'main',
          sentinels: [{ host, port: sentinelPort }],
          sentinelTLS: tls,
          enableTLSForSentinelMode: true,
          tls,
          ...lazy,
        }),
      ),
    'a Sentinel client of node-redis': (host, tls) =>
      storeOf(
        createSentinel({
          name: 'main',
          sentinelRootNodes: [{ host, port: sentinelPort }],
          sentinelClientOptions: { socket: socketOf(tls) },
          nodeClientOptions: { socket: socketOf(tls) },
        }),
      ),
    'a Cluster of ioredis': (host, tls) =>
      storeOf(
        new Cluster([{ host, port: cluster.port }], {
          redisOptions: { tls },
          // Otherwise ioredis replaces the host name with its address.
          dnsLookup: (name, done) => done(null, name),
          ...lazy,
        }),
      ),
    'a cluster of node-redis': (host, tls) =>
      storeOf(
        createCluster({ rootNodes: [{ socket: { host, port: cluster.port } }], defaults: { socket: socketOf(tls) } }),
      ),
    // In these, the first connection always succeeds, and the address that it learns has the host under test.
    'the primary behind a Sentinel client of ioredis': (host, tls) =>
      storeOf(
        new Redis({
          name: 'main',
          sentinels: [{ host: 'localhost', port: sentinelPort }],
          sentinelTLS: trusting(certificate),
          enableTLSForSentinelMode: true,
          natMap: announcedAs(host, port),
          tls,
          ...lazy,
        }),
      ),
    'the primary behind a Sentinel client of node-redis': (host, tls) =>
      storeOf(
        createSentinel({
          name: 'main',
          sentinelRootNodes: [{ host: 'localhost', port: sentinelPort }],
          sentinelClientOptions: { socket: socketOf(trusting(certificate)) },
          nodeAddressMap: announcedAs(host, port),
          nodeClientOptions: { socket: socketOf(tls) },
        }),
      ),
    'a node that a cluster of node-redis discovers': (host, tls) =>
      storeOf(
        createCluster({
          rootNodes: [{ socket: { host: 'localhost', port: cluster.port, ...socketOf(trusting(certificate)) } }],
          nodeAddressMap: announcedAs(host, cluster.port),
          defaults: { socket: socketOf(tls) },
        }),
      ),
    'records with a URL': (host, tls) => redisRecords({ url: urlOf(host), options: { tls }, ...PATIENT }),
    'records with a client': (host, tls) =>
      redisRecords({ client: createClient({ url: urlOf(host), socket: socketOf(tls) }), ...PATIENT }),
    'Redlock with URLs': (host, tls) => redlockStore({ urls: urlsOf(host), options: { tls }, ...PATIENT_NODES }),
    'Redlock with clients': (host, tls) =>
      redlockStore({ clients: urlsOf(host).map((url) => new Redis(url, { tls, ...lazy })), ...PATIENT_NODES }),
  },
  withDefaults: {
    'rediss://': (host) => redisStore({ url: urlOf(host), ...PATIENT }),
    'tls: true': (host) => redisStore({ options: { host, port, tls: true }, ...PATIENT }),
    'rediss:// with only node-redis installed': async (host) =>
      storeOf(await clientOfAddress('node-redis 6', { url: urlOf(host) })),
    'rediss:// in a client of ioredis': (host) => storeOf(new Redis(urlOf(host), lazy)),
    'rediss:// in a client of node-redis': (host) => storeOf(createClient({ url: urlOf(host) })),
    'rediss:// for records': (host) => redisRecords({ url: urlOf(host), ...PATIENT }),
    'rediss:// for Redlock': (host) => redlockStore({ urls: urlsOf(host), ...PATIENT_NODES }),
    'rediss:// on the command line': (host) => storeFromUrl(urlOf(host), PATIENT),
  },
});

describe.each(['ioredis', 'ioredis5', 'iovalkey'])('close() on %s, during a handshake that then fails,', (library) => {
  const ports = { nodes: nodes.map((node) => node.port), sentinel: sentinelPort, cluster: cluster.port };
  const sentinelClient = (role: string) => [`${role}: lookup`, role, `${role}: failover detector`];

  let worker: WorkerProcess<HandshakesCommands>;
  beforeAll(async () => {
    const config: HandshakesConfig = { library, ports, settings: trusting(certificate) };
    worker = await WorkerProcess.launch('test/integration/stores/redis/redis-handshakes.worker.ts', config);
  });
  afterAll(() => worker.kill());

  // The connections of each store, in the order in which it opens them.
  it.each<[Topology, string[]]>([
    ['one node', ['requests', 'subscriber']],
    ['records', ['requests', 'subscriber']],
    ['Redlock', ['requests', 'subscriber'].flatMap((role) => nodes.map((_, node) => `${role}: node ${node}`))],
    ['Sentinel', ['requests', 'subscriber'].flatMap(sentinelClient)],
    ['Cluster', ['slot refresh', 'node', 'subscriber']],
  ])('leaves no error uncaught on any connection of %s', async (topology, connections) => {
    const uncaught: string[] = [];
    for (const [index, connection] of connections.entries()) {
      const errors = await worker.remote.closeDuringHandshake(topology, index);
      uncaught.push(...errors.map((error) => `${connection}: ${error}`));
    }
    expect(uncaught).toEqual([]);
  });
});

async function restart(): Promise<void> {
  await Promise.all([sentinel.stop(), ...[cluster, ...nodes].map((server) => server.restart())]);
  sentinel = await startSentinel();
  await until(() => isListening(sentinelPort));
}

const [oneNode, allNodes] = [[urlOf('localhost')], urlsOf('localhost')];
const sentinels = [`rediss://127.0.0.1:${sentinelPort}`];

rotationCase(certificate, restart, {
  'Redis on ioredis': oneNode,
  'Redis on node-redis': oneNode,
  'Redis records on ioredis': oneNode,
  'Redis records on node-redis': oneNode,
  'Sentinel on ioredis': sentinels,
  'Sentinel on node-redis': sentinels,
  'Cluster on ioredis': [cluster.url],
  'Cluster on node-redis': [cluster.url],
  'Redlock on ioredis': allNodes,
  'Redlock on node-redis': allNodes,
});

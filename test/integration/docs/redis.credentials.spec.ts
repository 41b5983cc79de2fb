import { afterAll, beforeAll, beforeEach, expect, it } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import type { LockStore } from '../../../lib/core/contract/index.js';
import {
  redisStore,
  type RedisClient,
  type RedisGroup,
  type RedisStoreOptions,
} from '../../../lib/stores/redis/store/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { examples, runnable } from '../../support/documentation.js';
import { wakeChannels } from '../../support/stores/redis/channels.js';
import { createClient, createCluster } from '../../support/stores/redis/node-redis.js';
import { RedisClusterNode } from '../../../tools/servers/redis/redis-cluster-node.js';
import { NEVER, newOwner, request, take } from '../../support/stores/requests.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';

let servers: RedisServer[];
let node: RedisClusterNode;
let admins: Redis[];
let token: string;

beforeAll(async () => {
  const primary = await RedisServer.start({ args: ['--repl-diskless-sync-delay', '0'] });
  servers = [primary, await RedisServer.start({ args: ['--replicaof', '127.0.0.1', String(primary.port)] })];
  node = await RedisClusterNode.start(60_000);
  admins = [new Redis(primary.url), new Redis(node.server.url)];
  await node.send('CLUSTER', 'ADDSLOTSRANGE', '0', '16383');
  await until(async () => (await node.info('cluster'))['cluster_state'] === 'ok');
  await until(async () => (await admins[0]!.info('replication')).includes('state=online'));
});
beforeEach(async () => {
  token = newOwner();
  await issueToken();
});
const cleanUps = useCleanUps();
afterAll(async () => {
  for (const admin of admins) admin.disconnect();
  await Promise.all([node, ...servers].map((each) => each.stop()));
});

const tell = (name: string, ...args: string[]) => Promise.all(admins.map((admin) => admin.call(name, ...args)));

/**
 * Issues a token, and expires all but its predecessor. Tokens overlap as they do at a provider, because a client may be
 * in its handshake at any time.
 */
async function issueToken(): Promise<void> {
  const next = newOwner();
  await tell('ACL', 'SETUSER', 'app', 'on', 'resetpass', `>${token}`, `>${next}`, '~*', '&*', '+@all');
  token = next;
}

interface SetUp {
  readonly client: RedisClient | RedisGroup;
  /** Runs the application's timer, if it has one. */
  refresh(): unknown;
}

/** Runs the example of the guide that contains `text`. */
async function documented(text: string): Promise<SetUp> {
  const example = examples('ts').find(({ file, code }) => file.endsWith('hosted-services.md') && code.includes(text))!;
  let client!: Redis | ReturnType<typeof createClient>;
  let refresh = (): unknown => undefined;
  const scope = {
    Redis,
    createClient,
    url: servers[0]!.url,
    fetchToken: async () => token,
    logger: { warn: () => undefined },
    setInterval: (callback: () => unknown) => ((refresh = callback), { unref: () => undefined }),
    redisStore: (options: { client: typeof client }) => (client = options.client),
    LockModule: { forRoot: () => undefined },
  };
  await (runnable(example, scope) as () => Promise<unknown>)();
  cleanUps.push(() => (client instanceof Redis ? client.disconnect() : client.destroy()));
  return { client, refresh };
}

async function ioredisCluster(): Promise<SetUp> {
  const redisOptions = { username: 'app', password: token };
  const client = new Cluster([{ host: '127.0.0.1', port: node.proxy.port }], { lazyConnect: true, redisOptions });
  return { client, refresh: () => (client.options.redisOptions!.password = token) };
}

async function nodeRedisCluster(): Promise<SetUp> {
  const credentials = async () => ({ username: 'app', password: token });
  const client = createCluster({
    rootNodes: [{ socket: { host: '127.0.0.1', port: node.proxy.port } }],
    defaults: { credentialsProvider: { type: 'async-credentials-provider', credentials } },
  });
  return { client, refresh: () => undefined };
}

const waitReplicas = { count: 1, timeout: '10s' } as const;

it.each<[string, () => Promise<SetUp>, RedisStoreOptions]>([
  ['ioredis', () => documented('new Redis('), {}],
  ['ioredis with waitReplicas', () => documented('new Redis('), { waitReplicas }],
  ['node-redis', () => documented('createClient('), {}],
  ['node-redis with waitReplicas', () => documented('createClient('), { waitReplicas }],
  ['an ioredis cluster', ioredisCluster, {}],
  ['a node-redis cluster', nodeRedisCluster, {}],
])('%s reconnects with the current token, and never with an expired one', async (_, setUp, options) => {
  const { client, refresh } = await setUp();
  const prefix = newOwner();
  const store: LockStore = redisStore({
    client,
    prefix,
    commandTimeout: '20s',
    pollInterval: NEVER,
    reservationTtl: NEVER,
    ...options,
  });
  const warnings: string[] = [];
  store.onWarning = (warning) => warnings.push(warning);
  cleanUps.push(() => store.close());
  await store.open();
  await tell('ACL', 'LOG', 'RESET');
  const isSubscribed = async () => (await tell('PUBSUB', 'CHANNELS', wakeChannels(prefix))).flat().length === 1;

  let hold = await take(store, 'key', { ttl: NEVER });
  for (let round = 0; round < 3; round += 1) {
    await issueToken();
    await refresh();
    await tell('CLIENT', 'KILL', 'USER', 'app');
    await until(isSubscribed);
    await until(() => store.inspect('key').then(Boolean, () => false));

    const asked = request('key', { wait: true, ttl: NEVER });
    const waiting = store.acquire(asked);
    await until(() => asked.statuses.length > 0);
    expect(await hold.release()).toBe(true);
    const result = await waiting;
    if (result.acquired) hold = result.hold;
  }
  expect(await tell('ACL', 'LOG')).toEqual([[], []]);
  expect(warnings).toEqual([]);
});

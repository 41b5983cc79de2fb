import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis as Ioredis6, Command as Command6 } from 'ioredis';
import { Redis as Ioredis5, Command as Command5 } from 'ioredis5';
import { createClient as createClient6 } from 'redis';
import { createClient as createClient5 } from 'redis5';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { fencedKey } from '../../../../lib/fencing/index.js';
import { redlockStore } from '../../../../lib/stores/redis/redlock/index.js';
import { redisStore, type RedisClient } from '../../../../lib/stores/redis/store/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { clientFamilies, type ClientFamily, type TestClient } from '../../../support/stores/redis/redis-clients.js';
import { NEVER, request, take } from '../../../support/stores/requests.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { ALL_MAPPED } from '../../../support/stores/redis/redis-settings.js';
import { until } from '../../../support/time.js';

const servers: RedisServer[] = [];

beforeAll(async () => {
  servers.push(...(await Promise.all([0, 1, 2].map(() => RedisServer.start()))));
});
const cleanUps = useCleanUps();
afterAll(() => Promise.all(servers.map((server) => server.stop())));

async function connect(family: ClientFamily, url: string): Promise<TestClient> {
  const user = await family.connect({ url });
  cleanUps.push(() => user.close());
  return user;
}

async function opened(store: LockStore): Promise<LockStore> {
  cleanUps.push(() => store.close());
  await store.open();
  return store;
}

interface Fixture {
  readonly users: readonly TestClient[];
  readonly store: LockStore;
}

async function redisWith(family: ClientFamily): Promise<Fixture> {
  const users = [await connect(family, servers[0]!.url)];
  return { users, store: await opened(redisStore({ client: users[0]!.client, commandTimeout: '10s' })) };
}

async function redlockWith(family: ClientFamily): Promise<Fixture> {
  const users = await Promise.all(servers.map(({ url }) => connect(family, url)));
  return {
    users,
    store: await opened(redlockStore({ clients: users.map(({ client }) => client), nodeTimeout: '5s' })),
  };
}

const sendAll = ({ users }: Fixture, command: string): Promise<unknown> =>
  Promise.all(users.map((user) => user.send(command)));

const cases = clientFamilies.flatMap((family) => [
  [`redis with ${family.name}`, () => redisWith(family)] as const,
  [`redlock with ${family.name}`, () => redlockWith(family)] as const,
]);

it.each(cases)('%s is unaffected by an open transaction of its client', async (_, make) => {
  const fixture = await make();
  await sendAll(fixture, 'MULTI');
  expect(await (await take(fixture.store, 'key')).release()).toBe(true);
  expect(await sendAll(fixture, 'EXEC')).toEqual(fixture.users.map(() => []));
});

type Shaped = (url: string) => RedisClient;

const shaped: readonly (readonly [string, Shaped])[] = [
  ['ioredis 6 with numbers as text', (url) => new Ioredis6(url, { stringNumbers: true })],
  ['ioredis 5 with numbers as text', (url) => new Ioredis5(url, { stringNumbers: true }) as unknown as RedisClient],
  ['ioredis 6 without a queue of its own', (url) => new Ioredis6(url, { enableOfflineQueue: false })],
  ['ioredis 5 with friendly stacks', (url) => new Ioredis5(url, { showFriendlyErrorStack: true }) as RedisClient],
  ['ioredis 6 with a subclass', (url) => new (class extends Ioredis6 {})(url)],
  ['ioredis 6 with pipelines', (url) => new Ioredis6(url, { enableAutoPipelining: true })],
  ...([2, 3] as const).flatMap((RESP): (readonly [string, Shaped])[] => [
    [
      `redis 6 with buffers, RESP ${RESP}`,
      (url) => createClient6({ url, RESP, ...ALL_MAPPED }) as unknown as RedisClient,
    ],
    [
      `redis 5 with buffers, RESP ${RESP}`,
      (url) => createClient5({ url, RESP, ...ALL_MAPPED } as object) as unknown as RedisClient,
    ],
    [
      `redis 6 with a mapped client, RESP ${RESP}`,
      (url) => createClient6({ url, RESP }).withTypeMapping(ALL_MAPPED.commandOptions.typeMapping) as never,
    ],
  ]),
];

async function connected(make: Shaped, url: string): Promise<RedisClient> {
  const client = make(url);
  client.on('error', () => undefined);
  if ('isOpen' in client) await client.connect();
  else await until(() => client.status === 'ready');
  cleanUps.push(() => ('isOpen' in client ? client.destroy() : client.disconnect()));
  return client;
}

describe.each(shaped)('%s', (_, make) => {
  it.each(['redis', 'redlock'])('is understood by %s', async (name) => {
    const clients = await Promise.all(servers.map(({ url }) => connected(make, url)));
    const store = await opened(
      name === 'redis'
        ? redisStore({ client: clients[0]!, commandTimeout: '10s', pollInterval: NEVER })
        : redlockStore({ clients, nodeTimeout: '5s', pollInterval: NEVER }),
    );
    const hold = await take(store, 'a');
    expect(hold.fence).toEqual(name === 'redis' ? expect.any(BigInt) : undefined);
    expect(await store.acquire(request('a'))).toMatchObject({
      acquired: false,
      holder: { label: 'host:1', remaining: expect.any(Number) },
    });
    const found = await store.inspect('a');
    expect(found).toMatchObject({ owner: hold.owner, label: 'host:1', remaining: expect.any(Number) });
    expect(found?.fence).toBe(hold.fence);
    expect(await store.renew!([{ hold, ttl: NEVER }])).toEqual(['renewed']);
    const asked = request('a', { wait: true });
    const waiting = store.acquire(asked);
    await until(() => asked.statuses.length > 0);
    expect(await hold.release()).toBe(true);
    expect(await waiting).toMatchObject({ acquired: true });
    expect(await hold.release()).toBe(false);
    expect(await store.forceRelease('a')).toBe(true);
    expect(await store.forceRelease('a')).toBe(false);
    expect(await store.inspect('a')).toBeUndefined();
  });
});

type Transformer = (result: unknown) => unknown;
const transformers = [
  ['ioredis6', Command6, 'texts', (all: unknown) => JSON.stringify([all])],
  ['ioredis5', Command5, 'texts', (all: unknown) => JSON.stringify([all])],
  ['ioredis6', Command6, 'nothing', () => undefined],
  ['ioredis6', Command6, 'yes and no', (all: unknown) => (Array.isArray(all) ? all.map(Boolean) : Boolean(all))],
] as const;

describe.each(transformers)('with a reply transformer of %s', (name, Command, _, transform) => {
  const family = clientFamilies.find((each) => each.name === name)!;
  const { setReplyTransformer } = Command as unknown as {
    setReplyTransformer(command: string, transform: Transformer): void;
  };
  afterEach(() => setReplyTransformer.call(Command, 'evalsha', (result) => result));
  const foreign = {
    code: 'LOCK_STORE',
    message: expect.stringMatching(/unexpected reply.*a reply transformer/),
    retryable: false,
  };

  it.each([
    ['redis', redisWith],
    ['redlock', redlockWith],
  ] as const)('%s refuses to start, and is unavailable if the transformer is set later', async (_name, make) => {
    const { store } = await make(family);
    const hold = await take(store, 'a');
    setReplyTransformer.call(Command, 'evalsha', transform);
    await expect(store.acquire(request('b'))).rejects.toMatchObject(foreign);
    await expect(hold.release()).rejects.toMatchObject(foreign);
    expect(await store.renew!([{ hold, ttl: 5_000 }])).toEqual(['unknown']);
    await expect(make(family)).rejects.toMatchObject(foreign);
  });
});

it('a fenced write with an unexpected reply is unavailable, not refused', async () => {
  const [family] = clientFamilies;
  const user = await connect(family!, servers[0]!.url);
  await user.send('MULTI');
  const written = fencedKey(user.client as Ioredis6, 7n, 'stock').write('SET', 1);
  await expect(written).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
});

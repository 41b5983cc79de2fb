import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import type { LockStore, RecordStore } from '../../../../lib/core/contract/index.js';
import { redlockStore } from '../../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore, type RedisClient } from '../../../../lib/stores/redis/store/index.js';
import { storeOpener, useCleanUps } from '../../../support/clean-ups.js';
import { createClient } from '../../../support/stores/redis/node-redis.js';
import {
  clientFamilies,
  clientFamily,
  type ClientFamily,
  type ClientSettings,
  type TestClient,
} from '../../../support/stores/redis/redis-clients.js';
import { NEVER, newOwner, take } from '../../../support/stores/requests.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { outcomeOf } from '../../../support/stores/redis/redlock-fixture.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { until } from '../../../support/time.js';

const TIMEOUT = 1_500;

const cleanUps = useCleanUps();

async function connect(family: ClientFamily, settings: ClientSettings): Promise<TestClient> {
  const user = await family.connect(settings);
  cleanUps.push(() => user.close());
  return user;
}

const opened = storeOpener(cleanUps);

const select = ({ client }: TestClient, db: number) =>
  (client as unknown as { select(db: number): unknown }).select(db);

const RULES = ['on', '~*', '&*', '+@all'];

let server: RedisServer;
let admin: TestClient;

beforeAll(async () => {
  server = await RedisServer.start();
  admin = await clientFamily('ioredis6').connect({ url: server.url });
});
afterAll(async () => {
  admin.close();
  await server.stop();
});

async function startProxy(): Promise<{ proxy: TcpProxy; url: string }> {
  const proxy = await TcpProxy.start(server.port);
  cleanUps.push(() => proxy.stop());
  return { proxy, url: `redis://127.0.0.1:${proxy.port}` };
}

/** Acquires a key, and returns the function that releases it. */
type Acquire = (key?: string) => Promise<() => Promise<boolean>>;

const locksOf =
  (store: LockStore): Acquire =>
  async (key = newOwner()) => {
    const hold = await take(store, key, { ttl: NEVER });
    return () => hold.release();
  };

const recordsOf =
  (store: RecordStore): Acquire =>
  async (key = newOwner()) => {
    const owner = newOwner();
    await store.acquire(key, owner, 'fingerprint', NEVER);
    return () => store.release(key, owner);
  };

const recovers = (acquire: Acquire) => until(async () => (await outcomeOf(acquire())).error === undefined);

describe.each<[string, (client: RedisClient) => Promise<Acquire>]>([
  ['redisStore', (client) => opened(redisStore({ client, commandTimeout: TIMEOUT })).then(locksOf)],
  ['redlockStore', (client) => opened(redlockStore({ clients: [client], nodeTimeout: TIMEOUT })).then(locksOf)],
  ['redisRecords', (client) => opened(redisRecords({ client, commandTimeout: TIMEOUT })).then(recordsOf)],
])('%s', (_, open) => {
  describe.each(clientFamilies)('with a client of $name', (family) => {
    it('keeps working and reconnects after the client was closed', async () => {
      const { proxy, url } = await startProxy();
      const user = await connect(family, { url });
      const acquire = await open(user.client);
      const release = await acquire();
      user.close();
      await acquire();
      proxy.cut({ refuse: false });
      await recovers(acquire);
      expect(await release()).toBe(true);
    });

    it('opens after the client was closed', async () => {
      const user = await connect(family, { url: server.url });
      user.close();
      await expect((await open(user.client))()).resolves.toBeDefined();
    });

    it('uses the database in the options, whatever the client does later', async () => {
      const user = await connect(family, { url: server.url, db: 3 });
      const peek = await connect(family, { url: server.url, db: 3 });
      const acquire = await open(user.client);
      await select(user, 4);
      user.send('BLPOP', 'empty', '0').catch(() => undefined);
      const key = newOwner();
      await acquire(key);
      expect(await peek.send('KEYS', `*${key}*`)).toHaveLength(1);
    });

    it('does not open if the client has selected another database', async () => {
      const user = await connect(family, { url: server.url });
      await select(user, 3);
      await expect(open(user.client)).rejects.toMatchObject({
        message: expect.stringMatching(/another database than the client.*instead of calling select\(\)/),
        retryable: false,
      });
    });

    it('does not open if the client has its credentials only from auth()', async () => {
      await admin.send('ACL', 'SETUSER', 'app', 'reset', '>secret', ...RULES);
      const user = await connect(family, { url: server.url });
      await user.send('AUTH', 'app', 'secret');
      await admin.send('CONFIG', 'SET', 'requirepass', 'other');
      cleanUps.push(() => admin.send('CONFIG', 'SET', 'requirepass', ''));
      await expect(open(user.client)).rejects.toMatchObject({
        message: expect.stringMatching(/NOAUTH.*in the url or the client options, not with auth\(\)/),
        retryable: false,
      });
    });
  });

  it('leaves it to the application to connect its client', async () => {
    const [ioredis, nodeRedis] = [new Redis(server.url, { lazyConnect: true }), createClient({ url: server.url })];
    cleanUps.push(() => ioredis.disconnect());
    for (const client of [ioredis, nodeRedis]) await (await open(client))();
    expect([ioredis.status, nodeRedis.isOpen]).toEqual(['wait', false]);
  });

  it('checks the database of a client without an offline queue once it has reconnected', async () => {
    const client = new Redis(server.url, { lazyConnect: true, enableOfflineQueue: false, retryStrategy: () => 300 });
    cleanUps.push(() => client.disconnect());
    await client.connect();
    await client.select(3);
    await new Promise((resolve) => client.once('reconnecting', resolve).disconnect(true));
    await expect(open(client)).rejects.toThrow('another database');
  });

  it('names the fix if the client cannot run the check', async () => {
    const user = await connect(clientFamily('ioredis5'), { url: server.url });
    await user.send('subscribe', 'news');
    await expect(open(user.client)).rejects.toThrow(/subscriber mode.*client\.duplicate\(\)/);
  });

  it('recovers although the client would not reconnect, and pipelines its commands', async () => {
    const { proxy, url } = await startProxy();
    const options = { retryStrategy: () => null, enableAutoPipelining: true };
    const acquire = await open((await connect(clientFamily('ioredis5'), { url, options })).client);
    const dropped = proxy.dropNextReply((reply) => !reply.includes('subscribe'));
    const lost = outcomeOf(acquire());
    await dropped;
    proxy.cut({ refuse: false });
    await lost;
    await recovers(acquire);
  });

  it.each(['ioredis6', 'redis6'])('reconnects with the current password of %s', async (name) => {
    const credentials = { username: 'rotated', password: 'first' };
    const credentialsProvider = { type: 'async-credentials-provider', credentials: async () => credentials };
    await admin.send('ACL', 'SETUSER', 'rotated', 'reset', '>first', ...RULES);
    const options = name === 'redis6' ? { credentialsProvider } : credentials;
    const { client } = await connect(clientFamily(name), { url: server.url, options });
    const acquire = await open(client);

    await admin.send('ACL', 'SETUSER', 'rotated', 'resetpass', '>second');
    await admin.send('CLIENT', 'KILL', 'USER', 'rotated');
    await until(async () => /WRONGPASS.*auth\(\)/.test(String((await outcomeOf(acquire())).error)));
    Object.assign(name === 'redis6' ? credentials : client.options!, { password: 'second' });
    await recovers(acquire);
  });
});

describe('the database of a url', () => {
  it('must exist', async () => {
    await expect(opened(redisStore({ url: `${server.url}/99` }))).rejects.toMatchObject({
      message: expect.stringContaining('DB index is out of range'),
      retryable: false,
    });
  });

  it('is kept when the connection is replaced', async () => {
    const { proxy, url } = await startProxy();
    const store = await opened(redisStore({ url: `${url}/5`, commandTimeout: TIMEOUT }));
    const { owner } = await take(store, 'replaced', { ttl: NEVER });
    proxy.halfOpen();
    await until(async () => (await outcomeOf(store.inspect('replaced'))).value?.owner === owner);
  });
});

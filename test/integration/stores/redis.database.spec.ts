import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { LockStore, RecordStore } from '../../../lib/core/contract/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/single-server/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import {
  clientFamilies,
  clientFamily,
  type ClientFamily,
  type ClientSettings,
  type TestClient,
} from '../../support/servers/redis/redis-clients.js';
import { NEVER, newOwner, request, take } from '../../support/servers/redis/redis-requests.js';
import { freePort, RedisServer } from '../../support/servers/redis/redis-server.js';
import { outcomeOf } from '../../support/servers/redis/redlock-fixture.js';
import { TcpProxy } from '../../support/servers/tcp-proxy.js';
import { until } from '../../support/time.js';

const TIMEOUT = 1_500;

const cleanUps = useCleanUps();

async function connect(family: ClientFamily, settings: ClientSettings): Promise<TestClient> {
  const user = await family.connect(settings);
  cleanUps.push(() => user.close());
  return user;
}

async function opened<S extends LockStore | RecordStore>(store: S): Promise<S> {
  cleanUps.push(() => store.close());
  await store.open();
  return store;
}

const select = ({ client }: TestClient, db: number) =>
  (client as unknown as { select(db: number): unknown }).select(db);

describe.each(clientFamilies)('a client of $name that has called select(3)', (family) => {
  /** Opens each kind of store, and returns requests for keys that are already taken in database 3. */
  async function setUp() {
    const server = await RedisServer.start();
    const proxy = await TcpProxy.start(server.port);
    cleanUps.push(() => Promise.all([proxy.stop(), server.stop()]));
    const admin = await connect(clientFamily('ioredis6'), { url: server.url });
    const user = await connect(family, { url: `redis://127.0.0.1:${proxy.port}` });
    await select(user, 3);
    const { client } = user;
    const store = await opened(redisStore({ client, commandTimeout: TIMEOUT }));
    const redlock = await opened(redlockStore({ clients: [client], nodeTimeout: TIMEOUT }));
    const records = await opened(redisRecords({ client, commandTimeout: TIMEOUT }));
    const acquire = (key: string) => [
      store.acquire(request(key, { ttl: NEVER })).then(({ acquired }) => acquired),
      redlock.acquire(request(key, { ttl: NEVER })).then(({ acquired }) => acquired),
      records.acquire(key, newOwner(), 'fingerprint', NEVER).then(({ state }) => state === 'acquired'),
    ];
    /** Resolves to whether each store has granted the key, or to `undefined` for one that was unavailable. */
    const attempt = async (key: string) => (await Promise.all(acquire(key).map(outcomeOf))).map(({ value }) => value);
    expect(await attempt('held')).toEqual([true, true, true]);

    const expectStillHeld = async (): Promise<void> => {
      await until(async () => {
        const granted = await attempt('held');
        expect(granted).not.toContain(true);
        return !granted.includes(undefined);
      });
      expect(await admin.send('DBSIZE')).toBe(0);
    };
    return { admin, proxy, attempt, expectStillHeld };
  }

  it('stays in that database after a READONLY reply', async () => {
    const { admin, attempt, expectStillHeld } = await setUp();
    await admin.send('REPLICAOF', '127.0.0.1', String(await freePort()));
    expect(await attempt('other')).toEqual([undefined, undefined, undefined]);
    await admin.send('REPLICAOF', 'NO', 'ONE');
    await expectStillHeld();
  });

  it('stays in that database after a dropped connection, and after its own reconnect', async () => {
    const { proxy, attempt, expectStillHeld } = await setUp();
    proxy.halfOpen();
    expect(await attempt('held')).toEqual([undefined, undefined, undefined]);
    expect(await attempt('held')).not.toContain(true);
    proxy.cut({ refuse: false });
    await expectStillHeld();
  });
});

describe('a connection that the store opens', () => {
  const waitReplicas = { count: 1, timeout: '10s' } as const;
  const RULES = ['on', '~*', '&*', '+@all'];
  let primary: RedisServer;
  let replica: RedisServer;
  let admin: TestClient;

  beforeAll(async () => {
    primary = await RedisServer.start({ args: ['--repl-diskless-sync-delay', '0'] });
    replica = await RedisServer.start({ args: ['--replicaof', '127.0.0.1', String(primary.port)] });
    admin = await clientFamily('ioredis6').connect({ url: primary.url });
    await until(async () => String(await admin.send('INFO', 'replication')).includes('state=online'));
  });
  afterAll(async () => {
    admin.close();
    await Promise.all([primary.stop(), replica.stop()]);
  });

  it.each(clientFamilies)('is refused if a client of $name has selected another database', async (family) => {
    const user = await connect(family, { url: primary.url });
    await select(user, 3);
    await expect(opened(redisStore({ client: user.client, waitReplicas }))).rejects.toMatchObject({
      message: expect.stringMatching(/another database than the client.*instead of calling select\(\)/),
      retryable: false,
    });
  });

  it.each(clientFamilies)('uses the database in the options of $name', async (family) => {
    const user = await connect(family, { url: primary.url, db: 3 });
    const store = await opened(redisStore({ client: user.client, waitReplicas }));
    await take(store, family.name);
    expect(await user.send('EXISTS', `{lock:${family.name}}`)).toBe(1);
  });

  it.each(clientFamilies)('lacks the credentials that a client of $name has only from auth()', async (family) => {
    await admin.send('ACL', 'SETUSER', 'app', 'reset', '>secret', ...RULES);
    const user = await connect(family, { url: primary.url });
    await user.send('AUTH', 'app', 'secret');
    await admin.send('CONFIG', 'SET', 'requirepass', 'other');
    cleanUps.push(() => admin.send('CONFIG', 'SET', 'requirepass', ''));
    const message = expect.stringMatching(/NOAUTH.*in the url or the client options, not with auth\(\)/);
    await expect(opened(redisStore({ client: user.client, waitReplicas }))).rejects.toMatchObject({
      message,
      retryable: false,
    });

    // Only notifications use a duplicate here.
    const warnings: string[] = [];
    await opened(
      Object.assign(redisStore({ client: user.client }), { onWarning: (text: string) => warnings.push(text) }),
    );
    expect(warnings).toEqual([message]);
  });

  it('gets the password that is in the options of the client now', async () => {
    await admin.send('ACL', 'SETUSER', 'rotated', 'reset', '>first', ...RULES);
    const user = await connect(clientFamily('ioredis6'), { url: primary.url, username: 'rotated', password: 'first' });
    const store = await opened(redisStore({ client: user.client, waitReplicas, prefix: 'rotated' }));
    await admin.send('ACL', 'SETUSER', 'rotated', 'resetpass', '>second');
    Object.assign(user.client.options!, { password: 'second' });

    await admin.send('CLIENT', 'KILL', 'USER', 'rotated', 'TYPE', 'pubsub');
    await until(async () => String(await admin.send('PUBSUB', 'CHANNELS', 'rotated:wake:*')) !== '');
    await admin.send('CLIENT', 'KILL', 'USER', 'rotated', 'TYPE', 'normal');
    await until(async () => (await outcomeOf(store.inspect('key'))).error === undefined);
  });

  it('is refused if the server does not have the database of the url', async () => {
    await expect(opened(redisStore({ url: `${primary.url}/99` }))).rejects.toMatchObject({
      message: expect.stringContaining('DB index is out of range'),
      retryable: false,
    });
  });

  it('stays in the database of the url when it is replaced', async () => {
    const proxy = await TcpProxy.start(primary.port);
    cleanUps.push(() => proxy.stop());
    const store = await opened(redisStore({ url: `redis://127.0.0.1:${proxy.port}/5`, commandTimeout: TIMEOUT }));
    const { owner } = await take(store, 'replaced', { ttl: NEVER });
    proxy.halfOpen();
    await until(async () => (await outcomeOf(store.inspect('replaced'))).value?.owner === owner);
  });
});

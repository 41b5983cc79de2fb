import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { EXCLUSIVE, SHARED, type LockStore, type RecordStore } from '../../../../lib/core/contract/index.js';
import { fencedKey } from '../../../../lib/fencing/index.js';
import { redlockStore } from '../../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore, type RedisClient } from '../../../../lib/stores/redis/store/index.js';
import { hasServer } from '../../../../tools/servers/binaries.mjs';
import { findRedis6 } from '../../../../tools/servers/binaries.mjs';
import { documentedAcl, ServerlessRedis } from '../../../support/stores/redis/hosted-redis.js';
import { clientFamily, type TestClient } from '../../../support/stores/redis/redis-clients.js';
import { clusterClients } from '../../../support/stores/redis/redis-cluster-clients.js';
import { NEVER, newOwner, request, take } from '../../../support/stores/requests.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { RestrictingProxy, type Restrictions } from '../../../../tools/servers/redis/restricting-proxy.js';
import { until } from '../../../support/time.js';

/** With these settings, a waiter whose notifications seem to work never polls. */
const PATIENT = { commandTimeout: '20s', pollInterval: NEVER, reservationTtl: NEVER } as const;
const WARNING = expect.stringMatching(/^redis at .*Notifications do not arrive, so waiters poll/);

let server: RedisServer;
let admin: TestClient;
const cleanUps: (() => unknown)[] = [];

beforeAll(async () => {
  // Without an append-only file, records would add a warning of their own.
  server = await RedisServer.start({ args: ['--appendonly', 'yes'] });
  admin = await clientFamily('ioredis6').connect({ url: server.url });
});
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
  await admin.send('FLUSHALL');
});
afterAll(async () => {
  admin.close();
  await server.stop();
});

type Opened<S> = S & { readonly reported: string[] };

async function opened<S extends LockStore | RecordStore>(store: S): Promise<Opened<S>> {
  const reported: string[] = [];
  store.onWarning = (warning) => reported.push(warning);
  cleanUps.push(() => store.close());
  await store.open();
  return Object.assign(store, { reported });
}

async function clientOf(connecting: Promise<{ client: RedisClient; close(): void }>): Promise<RedisClient> {
  const { client, close } = await connecting;
  cleanUps.push(close);
  return client;
}

async function behind(restrictions: Restrictions, port = server.port): Promise<string> {
  const proxy = await RestrictingProxy.start(port, restrictions);
  cleanUps.push(() => proxy.stop());
  return proxy.url;
}

async function userWith(name: string, ...rules: string[]): Promise<string> {
  await admin.send('ACL', 'SETUSER', name, 'reset', 'on', '>password', '~*', '&*', '+@all', ...rules);
  return server.url.replace('//', `//${name}:password@`);
}

/** Starts to wait, and resolves once the store has refused the first attempt. */
async function queue(store: LockStore, key: string, mode = EXCLUSIVE) {
  const asked = request(key, { wait: true, ttl: NEVER, mode });
  const granted = store
    .acquire(asked)
    .then((result) => (result.acquired ? result.hold : Promise.reject(new Error('refused'))));
  granted.catch(() => undefined);
  await until(() => asked.statuses.length > 0);
  return { granted, asked };
}

/** Passes a key through waiters of alternating modes. This ends only if they are served in arrival order. */
async function serveInOrder(holder: LockStore, waiters: readonly LockStore[], meanwhile?: () => Promise<unknown>) {
  const key = newOwner();
  let hold = await take(holder, key, { ttl: NEVER });
  const queued = [];
  for (const [index, store] of waiters.entries()) queued.push(await queue(store, key, index % 2 ? SHARED : EXCLUSIVE));
  await meanwhile?.();
  for (const { granted } of queued) {
    expect(await hold.release()).toBe(true);
    const next = await granted;
    expect(next.fence).toBeGreaterThan(hold.fence!);
    hold = next;
  }
  expect(await hold.release()).toBe(true);
}

async function passVote(from: LockStore, to: LockStore): Promise<void> {
  const key = newOwner();
  const hold = await take(from, key, { ttl: NEVER });
  const { granted } = await queue(to, key);
  expect(await hold.release()).toBe(true);
  expect(await (await granted).release()).toBe(true);
}

describe('ElastiCache Serverless', () => {
  let serverless: ServerlessRedis;
  beforeAll(async () => void (serverless = await ServerlessRedis.start()));
  afterAll(() => serverless.stop());

  it('is imitated: a script can neither publish outside its slot nor call TIME', async () => {
    const user = await clientFamily('ioredis6').connect({ url: serverless.url });
    cleanUps.push(() => user.close());
    const run = (call: string) => user.send('EVAL', `redis.call('GET', KEYS[1]) return redis.call(${call})`, '1', 'a');
    expect(await run(`'PUBLISH', '{a}:channel', ''`)).toBe(0);
    await expect(run(`'PUBLISH', 'channel', ''`)).rejects.toThrow('do not hash to the same slot');
    await expect(run(`'TIME'`)).rejects.toThrow('not allowed from script');
  });

  it.each([
    ['ioredis', () => clientFamily('ioredis6').connect({ url: serverless.url, keyPrefix: 'app:' })],
    ['node-redis', () => clientFamily('redis6').connect({ url: serverless.url })],
    ['an ioredis cluster', () => clusterClients.ioredis6({ nodes: [serverless.address] })],
    ['a node-redis cluster', () => clusterClients.redis6({ nodes: [serverless.address] })],
  ])('notifies waiters through %s', async (_, connect) => {
    const open = async () => opened(redisStore({ client: await clientOf(connect()), ...PATIENT }));
    const [a, b] = [await open(), await open()];
    await serveInOrder(a, [b, a, b]);
    expect([...a.reported, ...b.reported]).toEqual([]);
  });

  it('has a clock for tokens and ages, and lists keys', async () => {
    const store = await opened(redisStore({ url: serverless.url, prefix: 'clock', ...PATIENT }));
    const before = BigInt(Date.now() - 5) * 1_000n;
    const holds = [await take(store, 'a'), await take(store, 'b', { mode: SHARED })];
    for (const { fence } of holds) {
      expect(fence).toBeGreaterThanOrEqual(before);
      expect(fence).toBeLessThanOrEqual(BigInt(Date.now() + 5) * 1_000n);
    }
    const listed = await store.list!({ prefix: '', limit: 10 });
    expect(listed.map(({ age }) => age! < 60_000)).toEqual([true, true]);
  });

  it('serves as a node of Redlock, and fences a key', async () => {
    const open = () => opened(redlockStore({ urls: [serverless.url], nodeTimeout: '20s', pollInterval: NEVER }));
    const [a, b] = [await open(), await open()];
    await passVote(a, b);
    expect([...a.reported, ...b.reported]).toEqual([]);

    const client = await clientOf(clientFamily('ioredis6').connect({ url: serverless.url }));
    const stock = fencedKey(client, { fencingToken: 7n }, 'stock');
    expect([await stock.read('GET'), await stock.write('SET', 1)]).toEqual([null, 'OK']);
  });

  it.each([redisStore, redisRecords])('gives %p the default ttl of a cluster', async (create) => {
    const store = create({ url: serverless.url, commandTimeout: '10s' });
    await store.open();
    await store.close();
    expect(store.defaultTtl).toBe(70_000);
  });

  it('does not start with waitReplicas', async () => {
    const store = redisStore({ url: serverless.url, waitReplicas: { count: 1 }, ...PATIENT });
    await expect(opened(store)).rejects.toMatchObject({
      retryable: false,
      message: expect.stringMatching(/unknown command/),
    });
  });
});

describe.each<[string, () => Promise<string>]>([
  ['an ACL without channels', () => userWith('app', 'resetchannels')],
  ['an ACL without PUBLISH', () => userWith('app', '-publish')],
  ['an ACL without SUBSCRIBE', () => userWith('app', '-subscribe')],
  [
    'a proxy that closes the connection at SUBSCRIBE',
    () => behind({ command: (name) => (name === 'SUBSCRIBE' ? 'close' : undefined) }),
  ],
  [
    'scripts whose PUBLISH reaches nobody',
    () => behind({ script: (source) => source.replaceAll("'PUBLISH'", "'SPUBLISH'") }),
  ],
])('%s', (_, restrict) => {
  it.each(['ioredis6', 'redis6'])('makes waiters poll in arrival order, with one warning, with %s', async (family) => {
    const url = await restrict();
    const { username, password } = new URL(url);
    const connect = () => clientOf(clientFamily(family).connect({ url, ...(username && { username, password }) }));
    const open = async () => opened(redisStore({ client: await connect(), ...PATIENT, commandTimeout: '2s' }));
    const openRedlock = async () =>
      opened(redlockStore({ clients: [await connect()], nodeTimeout: '2s', pollInterval: NEVER }));
    const [a, b, c, d] = await Promise.all([open(), open(), openRedlock(), openRedlock()]);
    for (const { reported } of [a, b, c, d]) expect(reported).toEqual([WARNING]);

    for (let round = 0; round < 3; round += 1) await Promise.all([serveInOrder(a, [b, a, b]), passVote(c, d)]);
    for (const { reported } of [a, b, c, d]) expect(reported).toEqual([WARNING]);
  });
});

describe('notifications that fail', () => {
  it('do not cost a process its turn among processes that are notified', async () => {
    const notified = await opened(redisStore({ url: server.url, ...PATIENT, pollInterval: 500 }));
    const polling = await opened(redisStore({ url: await userWith('app', 'resetchannels'), ...PATIENT }));
    await serveInOrder(notified, [polling, polling, notified, polling]);
    expect(notified.reported).toEqual([]);
  });

  it.each([
    ['-publish', '+publish'],
    ['resetchannels', 'allchannels'],
  ])('after %s are reported once, and waiters keep their positions', async (revoke, grant) => {
    const url = await userWith('app');
    const open = () => opened(redisStore({ url, ...PATIENT, pollInterval: 1_000 }));
    const [a, b] = [await open(), await open()];
    await serveInOrder(a, [b, a, b], async () => {
      await admin.send('ACL', 'SETUSER', 'app', revoke);
      await until(() => a.reported.length > 0 && b.reported.length > 0);
      // Each waiter has noted in its entry that it polls.
      const [name] = (await admin.send('KEYS', '*:queue')) as [string];
      await until(async () =>
        ((await admin.send('LRANGE', name, '0', '-1')) as string[]).every((entry) => /:0{32}/.test(entry)),
      );
    });
    await admin.send('ACL', 'SETUSER', 'app', grant);
    await until(() => b.reported.length > 1);
    expect(b.reported).toEqual([WARNING, expect.stringContaining('notifications arrive again')]);
  });

  it('do not fail a release before they are noticed, and the reservation outlasts a poll interval', async () => {
    const url = await userWith('app');
    const [a, b] = [
      await opened(redisStore({ url, ...PATIENT, reservationTtl: 10 })),
      await opened(redisStore({ url, ...PATIENT })),
    ];
    const redlock = await opened(redlockStore({ urls: [url], nodeTimeout: '20s' }));
    const holds = [await take(a, 'key', { ttl: NEVER }), await take(redlock, 'key', { ttl: NEVER })];
    const { asked } = await queue(b, 'key');
    await admin.send('ACL', 'SETUSER', 'app', '-publish');
    for (const hold of holds) expect(await hold.release()).toBe(true);
    const reservation = await a.inspect('key');
    expect(reservation?.owner).toBe(asked.owner);
    expect(reservation?.remaining).toBeGreaterThan(1.25 * NEVER);
  });

  it('do not let the entries of dead processes delay the queue', async () => {
    const url = await userWith('app', '-publish');
    const store = await opened(redisStore({ url, ...PATIENT }));
    const dying = await opened(redisStore({ url, ...PATIENT, pollInterval: 20 }));
    const hold = await take(store, 'key', { ttl: NEVER });
    await queue(dying, 'key');
    const { granted } = await queue(store, 'key');
    const [name] = (await admin.send('KEYS', '*:queue')) as [string];
    const entry = String(await admin.send('LINDEX', name, '0'));
    await dying.close();
    // A crash leaves the entry behind. Its reservation would last for ever.
    await admin.send('LPUSH', name, newOwner() + entry.slice(32));
    // An entry lasts for five poll intervals, and the last poll may have renewed it after it was read.
    const expiry = Date.now() + 5 * 20;
    await until(() => Date.now() > expiry);
    await hold.release();
    await granted;
  });

  it('keep a waiter queued while its subscriber cannot reconnect', async () => {
    const store = await opened(redisStore({ url: server.url, ...PATIENT }));
    const [, limit] = Object.entries((await admin.send('CONFIG', 'GET', 'maxclients')) as object)
      .flat()
      .slice(-2);
    cleanUps.push(() => admin.send('CONFIG', 'SET', 'maxclients', String(limit)));
    await admin.send('CONFIG', 'SET', 'maxclients', '1');
    await serveInOrder(store, [store, store], async () => {
      await admin.send('CLIENT', 'KILL', 'TYPE', 'pubsub');
      const [name] = (await admin.send('KEYS', '*:queue')) as [string];
      await until(async () => /:0{32}/.test(String(await admin.send('LINDEX', name, '-1'))));
    });
  });

  it('are reported if the messages are lost', async () => {
    const url = await behind({ reply: (text) => (text.includes('$7\r\nmessage\r\n') ? '' : text) });
    const store = await opened(redisStore({ url, ...PATIENT, commandTimeout: '2s' }));
    await serveInOrder(store, [store, store]);
    expect(store.reported).toEqual([WARNING]);
  });

  it('are reported at the first wait for a record, which is then not live', async () => {
    const records = await opened(redisRecords({ url: await userWith('app', '-publish'), commandTimeout: '20s' }));
    for (const owner of ['one', 'two']) await records.acquire('key', owner, '', NEVER);
    const watch = records.watch!('key', () => undefined);
    await until(() => records.reported.length > 0);
    expect([watch.live, records.reported]).toEqual([false, [WARNING]]);
    expect(await records.complete('key', 'one', 1, NEVER)).toBe(true);
  });
});

describe('the proxy of Alibaba Cloud', () => {
  const REFUSAL =
    'ERR bad lua script for redis cluster, all the keys that the script uses should be passed using the KEYS array';
  const hasVariableKey = (source: string): boolean => /redis\.p?call\('\w+', (?!KEYS\[\d+\])/.test(source);

  it.each<[string, (url: string) => LockStore | RecordStore]>([
    ['redisStore', (url) => redisStore({ url, ...PATIENT })],
    ['redisRecords', (url) => redisRecords({ url, commandTimeout: '20s' })],
    ['redlockStore', (url) => redlockStore({ urls: [url], nodeTimeout: '20s' })],
  ])('stops %s at start-up, which names the setting', async (_, create) => {
    const url = await behind({ script: (source) => (hasVariableKey(source) ? new Error(REFUSAL) : source) });
    await expect(opened(create(url))).rejects.toMatchObject({
      retryable: false,
      message: expect.stringMatching(/bad lua script.*script_check_enable to 0/),
    });
  });

  it('is treated as a cluster if only the node behind it refuses the keys of other nodes', async () => {
    // A node that has only the slot of the first key.
    const guard = `local server = redis
local function tag(key) return string.match(key, '{(.-)}') end
local redis = {pcall = server.pcall, call = function(name, key, ...)
  if name == 'PEXPIRE' and tag(key) ~= tag(KEYS[1]) then error('Lua script attempted to access a non local key in a cluster node') end
  return server.call(name, key, ...)
end}
`;
    const store = await opened(redisStore({ url: await behind({ script: (source) => guard + source }), ...PATIENT }));
    expect(store.guarantees.fencing).toBe('per-key');
  });
});

it.each(['evalsha', 'eval', 'hmget', 'hset', 'hdel', 'del', 'pexpire'])(
  'redisRecords does not start without %s',
  async (name) => {
    await admin.send('SCRIPT', 'FLUSH');
    await admin.send('ACL', 'SETUSER', 'records', 'reset', ...documentedAcl('records'), `-${name}`);
    const url = server.url.replace('//', '//records:password@');
    await expect(opened(redisRecords({ url, commandTimeout: '20s' }))).rejects.toThrow(
      new RegExp(`\\b${name}\\b`, 'i'),
    );
  },
);

if (hasServer('redis6')) {
  it('has a replica of Redis 6.0 confirm locks, with the documented ACL', async () => {
    const rules = documentedAcl('locks').filter((rule) => !/^(&|resetchannels)/.test(rule));
    const primary = await RedisServer.start({
      binary: findRedis6(),
      args: ['--user', 'locks', ...rules, '+wait', '+client|info', '+client|id'],
    });
    cleanUps.push(() => primary.stop());
    const replica = await RedisServer.start({
      binary: findRedis6(),
      args: ['--replicaof', '127.0.0.1', String(primary.port)],
    });
    cleanUps.push(() => replica.stop());
    const peek = await clientFamily('ioredis6').connect({ url: replica.url });
    cleanUps.push(() => peek.close());
    await until(async () => String(await peek.send('INFO', 'replication')).includes('master_link_status:up'));

    const url = primary.url.replace('//', '//locks:password@');
    const store = await opened(redisStore({ url, waitReplicas: { count: 1, timeout: '10s' }, ...PATIENT }));
    const { owner } = await take(store, 'key');
    expect(await peek.send('GET', '{lock::key}')).toContain(owner);
    await serveInOrder(store, [store, store]);
    expect(store.reported).toEqual([]);
  });
}

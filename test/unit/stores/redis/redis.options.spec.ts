import { inspect } from 'node:util';
import { describe, expect, it } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import RedisMock from 'ioredis-mock';
import { createClient, createClientPool, createCluster, createSentinel } from 'redis';
import { createCluster as createCluster5 } from 'redis5';
import type { Imported } from '../../../../lib/core/load-package.js';
import { ownClient } from '../../../../lib/stores/redis/client/driver-factory.js';
import { readClientSettings } from '../../../../lib/stores/redis/client/redis-address.js';
import { redisRecords, redisStore, type RedisStoreOptions } from '../../../../lib/stores/redis/store/index.js';
import { readRedisOptions } from '../../../../lib/stores/redis/store/redis-options.js';

const url = 'redis://localhost:6379';

function refusal(options: unknown): Error {
  try {
    redisStore(options as RedisStoreOptions);
  } catch (error) {
    expect(error).toMatchObject({ code: 'LOCK_OPTIONS', name: 'LockOptionsError' });
    return error as Error;
  }
  throw new Error('it was accepted');
}

describe('the options of redisStore', () => {
  it('have sensible defaults', () => {
    expect(readRedisOptions({ url })).toEqual({
      source: { address: { server: { host: 'localhost', port: 6379, family: 0 }, db: 0 }, options: {} },
      waitReplicas: undefined,
      allowDataLoss: false,
      prefix: 'lock',
      commandTimeout: 1_000,
      pollInterval: 1_000,
      reservationTtl: 1_000,
      connectTimeout: 5_000,
      callSite: 'redisStore',
    });
  });

  it.each([
    ['redisStore', redisStore],
    ['redisRecords', redisRecords],
  ])('are reported under the name %s if the client rejects them', async (name, create) => {
    const store = create({ url: 'redis://127.0.0.1:1', options: { protocol: 2, replyMapping: 'resp3' } });
    await expect(store.open()).rejects.toThrow(`${name}: ioredis rejected the options`);
  });

  it.each([
    [undefined, /options are undefined/],
    [null, /options are null/],
    ['redis://localhost', /options are a string/],
    [{}, /neither client nor url/],
    [{ url, client: {} }, /both client and url/],
    [{ host: 'localhost', port: 6379 }, /no option "host".*Did you mean "url"\?/],
    [{ url, prefx: 'x' }, /no option "prefx".*prefix/],
    [{ url, prefix: '' }, /prefix is ''/],
    [{ url, prefix: 'a{b' }, /prefix is 'a\{b'/],
    [{ url, prefix: 'a b' }, /prefix is 'a b'/],
    [{ url, prefix: 7 }, /prefix is 7/],
    [{ url, commandTimeout: 0 }, /commandTimeout is 0/],
    [{ url, pollInterval: Infinity }, /pollInterval is Infinity/],
    [{ url, reservationTtl: 'soon' }, /reservationTtl is 'soon'/],
    [{ url, connectTimeout: NaN }, /connectTimeout is NaN/],
    [{ url: 7 }, /url is 7/],
    [{ url: 'localhost:6379' }, /must begin with 'redis:\/\/'/],
    [{ url: 'http://localhost' }, /must begin with 'redis:\/\/'/],
    [{ url: 'redis://localhost/abc' }, /url must name the database by its number/],
    [{ url: 'redis://localhost/0/1' }, /url must name the database by its number/],
    [{ url, options: 'x' }, /options is a string, but must be an object/],
    [{ client: {} }, /client is an object \(Object\), but must be a `Redis` of ioredis/],
    [{ client: 'x' }, /client is 'x'/],
    [{ client: null }, /client is null/],
  ])('refuse %j', (options, message) => {
    expect(refusal(options).message).toMatch(message);
  });

  it('name the class of an unknown client, the supported ones, and url', () => {
    class GlideClient {}
    expect(refusal({ client: new GlideClient() }).message).toMatch(
      /client is an object \(GlideClient\), but must be .*ioredis.*iovalkey.*redis 5.* pass url\.$/,
    );
  });

  it('refuse a client that is passed where the options are expected', () => {
    for (const client of [new Redis({ lazyConnect: true }), createClient(), createCluster({ rootNodes: [{ url }] })]) {
      expect(refusal(client).message).toMatch(/options are an object \(\w+\), but must be .* or \{ client \}/);
    }
  });

  it('refuse client options together with an existing client', () => {
    expect(refusal({ client: createClient(), options: {} }).message).toMatch(
      /options is for url\. A client has its own/,
    );
  });

  it('accept every supported client', () => {
    const ioredis = new Redis({ lazyConnect: true });
    expect(redisStore({ client: ioredis }).name).toBe('redis');
    expect(redisStore({ client: createClient() }).name).toBe('redis');
  });

  it('refuse ioredis-mock, and name what tests should use', () => {
    for (const client of [new RedisMock(), new RedisMock.Cluster([url])])
      expect(refusal({ client }).message).toMatch(/ioredis-mock.*use testLocks\(\)/);
  });

  it('refuse an unsupported client, and say what it is', () => {
    expect(refusal({ client: createCluster5({ rootNodes: [{ url }] }) as never }).message).toMatch(
      /client is a cluster of redis 6.1 or older, but/,
    );
    expect(refusal({ client: createClientPool() }).message).toMatch(/client is a client of redis 4 or older, a pool/);
  });
});

describe('a client created by the store', () => {
  const loaded = (name: string, exports: string, imported: Imported) => ({ name, exports, load: async () => imported });
  const missing = Object.assign(new Error("Cannot find package 'ioredis'"), { code: 'ERR_MODULE_NOT_FOUND' });
  const ioredis = loaded('ioredis', 'Redis', { failure: missing });
  const redis = loaded('redis', 'createClient', { names: { createClient } });
  const settings = { ...readClientSettings(url, { password: 'hunter2' }, 'redisStore'), connectTimeout: 100 };

  it('uses ioredis if it is installed', async () => {
    expect(await ownClient(settings)).toBeInstanceOf(Redis);
  });

  it('names what tests should use if ioredis is replaced with ioredis-mock', async () => {
    const mocked = {
      ...loaded('ioredis', 'Redis', { names: { default: RedisMock } }),
      minimum: { version: '5.3', exports: 'Redis' },
    };
    const packages = { ioredis: mocked, redis: loaded('redis', 'createClient', { failure: missing }) };
    await expect(ownClient(settings, packages)).rejects.toThrow('use testLocks()');
  });

  it('falls back to node-redis', async () => {
    const client = await ownClient(settings, { ioredis, redis });
    expect(client).toMatchObject({ isReady: false });
    (client as { destroy(): void }).destroy();
  });

  it('does not reveal the password if its library rejects the options', async () => {
    const made = ownClient({ ...settings, options: { RESP: 2, clientSideCache: {} } }, { ioredis, redis });
    const error = await made.catch((reason: unknown) => reason);
    expect(error).toMatchObject({ code: 'LOCK_OPTIONS' });
    expect(inspect(error, { depth: 20, showHidden: true })).not.toContain('hunter2');
  });
});

describe('multi-node clients', () => {
  const cluster = (options = {}) => new Cluster([{ host: 'localhost', port: 1 }], { lazyConnect: true, ...options });

  it('are accepted', () => {
    const sentinel = createSentinel({ name: 'main', sentinelRootNodes: [{ host: 'localhost', port: 1 }] });
    const clients = [cluster(), createCluster({ rootNodes: [{ url }] }), sentinel];
    for (const client of clients) expect(readRedisOptions({ client }).source).toEqual({ client });
  });

  it('guarantee only per-key tokens in a cluster', () => {
    const guarantees = (client: RedisStoreOptions['client']) => redisStore({ client }).guarantees;
    expect(guarantees(cluster())).toMatchObject({ fencing: 'per-key', survivesFailover: false });
    expect(guarantees(createCluster({ rootNodes: [{ url }] }))).toMatchObject({ fencing: 'per-key' });
    const sentinel = createSentinel({ name: 'main', sentinelRootNodes: [{ host: 'localhost', port: 1 }] });
    expect(guarantees(sentinel)).toMatchObject({ fencing: 'global' });
  });

  it.each([redisStore, redisRecords])('give %p a default ttl that outlasts a failover', (create) => {
    const sentinels = [{ host: 'localhost', port: 1 }];
    const clients = [
      cluster(),
      createCluster({ rootNodes: [{ url }] }),
      new Redis({ sentinels, name: 'main', lazyConnect: true }),
      createSentinel({ name: 'main', sentinelRootNodes: sentinels }),
    ];
    for (const client of clients) expect(create({ client }).defaultTtl).toBe(70_000);
    for (const options of [{ url }, { client: new Redis({ lazyConnect: true }) }, { client: createClient() }])
      expect(create(options).defaultTtl).toBeUndefined();
  });

  it('cannot combine a keyPrefix with waitReplicas in a cluster', () => {
    expect(refusal({ client: cluster({ keyPrefix: 'app:' }), waitReplicas: { count: 1 } }).message).toMatch(
      /waitReplicas.count cannot be combined with the keyPrefix 'app:' of a cluster client: .*Remove waitReplicas/,
    );
  });
});

describe('waitReplicas', () => {
  it('has its own timeout', () => {
    expect(readRedisOptions({ url, waitReplicas: { count: 2 } }).waitReplicas).toEqual({ count: 2, timeout: 100 });
    const given = readRedisOptions({ url, waitReplicas: { count: 1, timeout: '1s' } });
    expect(given).toMatchObject({ waitReplicas: { count: 1, timeout: 1_000 } });
    expect(readRedisOptions({ url, waitReplicas: false })).toMatchObject({
      waitReplicas: false,
    });
  });

  it.each([
    [{ count: 0 }, /waitReplicas\.count is 0, but must be a whole number from 1/],
    [{}, /waitReplicas\.count is undefined/],
    [{ count: 1, timeout: 0 }, /waitReplicas\.timeout is 0/],
    [
      { count: 1, wait: 1 },
      /no option "waitReplicas\.wait"\. Valid options: waitReplicas\.count, waitReplicas\.timeout/,
    ],
    [2, /waitReplicas is 2, but must be \{ count, timeout \} or false/],
  ])('is refused as %j', (waitReplicas, message) => {
    expect(refusal({ url, waitReplicas: waitReplicas as never }).message).toMatch(message);
  });
});

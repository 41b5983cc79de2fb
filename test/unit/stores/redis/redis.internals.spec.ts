import { describe, expect, it, jest } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import { createCluster, createSentinel } from 'redis';
import { driverOf } from '../../../../lib/stores/redis/client/driver-factory.js';
import { guardTlsSockets } from '../../../../lib/stores/redis/client/ioredis-internals.js';
import { RedisConnection } from '../../../../lib/stores/redis/client/redis-connection.js';
import type { RedisDriver } from '../../../../lib/stores/redis/client/redis-driver.js';
import { redisStore, type RedisGroup } from '../../../../lib/stores/redis/store/index.js';
import { lockBatch } from '../../../../lib/stores/redis/store/redis-scripts.js';

const node = { host: 'localhost', port: 1 };
const waitReplicas = { count: 1 };

/** Returns a view of `client` and its duplicates that lacks some members. */
function without<C extends RedisGroup>(client: C, ...members: (string | symbol)[]): C {
  return new Proxy(client, {
    has: (target, name) => !members.includes(name) && name in target,
    get: (target, name) => {
      if (name === 'duplicate') return () => without(client, ...members);
      return members.includes(name) ? undefined : Reflect.get(target, name);
    },
  });
}

describe('an ioredis Cluster without its private members', () => {
  const client = without(new Cluster([node], { lazyConnect: true }), 'slots', 'refreshSlotsCache');

  it('is still treated as a cluster', () => {
    expect(redisStore({ client }).guarantees.fencing).toBe('per-key');
    const driver = driverOf(client);
    expect(driver.nodeAddress?.('key')).toBeUndefined();
    expect(() => driver.relocate?.('key')).not.toThrow();
  });

  it('refuses requests to a single node, and names the tested versions', async () => {
    await expect(driverOf(client).node('key')).rejects.toMatchObject({
      message: expect.stringMatching(/waitReplicas needs.*ioredis 5 or 6/),
      retryable: false,
    });
  });
});

describe.each(['tls', 'sentinelTLS'] as const)('the option %s of an ioredis duplicate', (name) => {
  function guarded(tls: unknown): () => unknown {
    const duplicate = new Redis({ lazyConnect: true });
    guardTlsSockets(duplicate, { [name]: tls });
    return () => duplicate.options[name];
  }
  const signal = expect.any(AbortSignal);

  it.each([
    [undefined, undefined],
    [false, undefined],
    [true, { signal }],
    ['RedisCloudFixed', { profile: 'RedisCloudFixed', signal }],
    [
      { ca: 'a', signal: undefined },
      { ca: 'a', signal },
    ],
  ])('keeps the meaning of %j', (given, expected) => {
    expect(guarded(given)()).toEqual(expected);
  });

  it('gives each socket its own signal, also on a connection to a sentinel that reconnects', () => {
    const options = guarded({})() as { signal: unknown };
    expect({ ...options }.signal).not.toBe({ ...options }.signal);
  });

  it("keeps the application's own signal", () => {
    const { signal } = new AbortController();
    expect((guarded({ signal })() as { signal: unknown }).signal).toBe(signal);
  });

  it("follows a certificate that the application renews, and does not change the application's object", () => {
    const tls = { cert: 'old' };
    const current = guarded(tls);
    expect(current()).toEqual({ cert: 'old', signal });
    tls.cert = 'new';
    expect(current()).toEqual({ cert: 'new', signal });
    expect(tls).toEqual({ cert: 'new' });
  });
});

describe('the keyPrefix of a node-redis Cluster or Sentinel client', () => {
  const cluster = (options = {}) => createCluster({ rootNodes: [{ socket: node }], ...options });
  const sentinel = (options = {}) => createSentinel({ name: 'main', sentinelRootNodes: [node], ...options });

  it.each([cluster, sentinel])('is read from the installed version', (create) => {
    expect(driverOf(create({ keyPrefix: 'app:' })).keyPrefix).toBe('app:');
    expect(driverOf(create()).keyPrefix).toBe('');
  });

  it('must be known and empty for waitReplicas, and for nothing else', () => {
    expect(() => redisStore({ client: cluster(), waitReplicas })).not.toThrow();
    expect(() => redisStore({ client: cluster({ keyPrefix: 'app:' }), waitReplicas })).toThrow(/keyPrefix 'app:'/);
    const client = without(cluster(), '_keyPrefix');
    expect(() => redisStore({ client, waitReplicas })).toThrow(/cannot be read.*tested version/);
    expect(() => redisStore({ client })).not.toThrow();
  });

  it.each([
    ['app:', 'app:{lock::*'],
    [undefined, '*{lock::*'],
  ])('%p makes a scan match %p', async (keyPrefix, pattern) => {
    const command = jest.fn(async (..._: string[]) => ['0', []]);
    const driver = {
      keyPrefix,
      ready: true,
      listen: jest.fn(),
      masters: async () => [{ command }],
    } as unknown as RedisDriver;
    await new RedisConnection(driver, 100, lockBatch).scan('{lock::').next();
    expect(command.mock.calls[0]).toContain(pattern);
  });
});

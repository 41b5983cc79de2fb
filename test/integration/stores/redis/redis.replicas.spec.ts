import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { EXCLUSIVE, modeOf, SHARED } from '../../../../lib/core/contract/index.js';
import { redisRecords, redisStore, type RedisStoreOptions } from '../../../../lib/stores/redis/store/index.js';
import { clientFamilies, type ClientFamily, type TestClient } from '../../../support/stores/redis/redis-clients.js';
import { NEVER, newOwner, take } from '../../../support/stores/requests.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { until } from '../../../support/time.js';

const servers: RedisServer[] = [];
afterAll(() => Promise.all(servers.map((server) => server.stop())));

async function start(...args: string[]): Promise<RedisServer> {
  const server = await RedisServer.start({ args });
  servers.push(server);
  return server;
}

async function warningsOf(options: RedisStoreOptions): Promise<readonly string[]> {
  const store = redisStore(options);
  await store.open();
  const warnings = store.warnings ?? [];
  await store.close();
  return warnings;
}

async function recordWarningsOf(url: string): Promise<readonly string[]> {
  const warnings: string[] = [];
  const records = redisRecords({ url });
  records.onWarning = (warning) => warnings.push(warning);
  await records.open();
  await records.close();
  return warnings;
}

describe('a server without a replica', () => {
  test('causes a warning for records, and none for locks, if it has only snapshots', async () => {
    const { url } = await start('--save', '3600 1 300 100 60 10000');
    expect(await recordWarningsOf(url)).toEqual([
      expect.stringMatching(
        /neither an append-only file nor a replica, .* can run again\. Follow "Turning on appendonly"/,
      ),
    ]);
    expect(await warningsOf({ url })).toEqual([]);
  });

  test('causes no warning with an append-only file, and keeps a record over a crash', async () => {
    // Otherwise a write waits in memory while the disk is busy.
    const server = await start('--appendonly', 'yes', '--appendfsync', 'always');
    expect(await recordWarningsOf(server.url)).toEqual([]);
    const [before, after] = [redisRecords({ url: server.url }), redisRecords({ url: server.url })];
    try {
      await before.open();
      await before.acquire('payment', 'first', '', NEVER);
      await before.complete('payment', 'first', 'shipped', NEVER);
      await server.restart();
      await after.open();
      expect(await after.acquire('payment', 'second', '', NEVER)).toMatchObject({ response: 'shipped' });
    } finally {
      await Promise.all([before.close(), after.close()]);
    }
  });
});

describe('a server with a memory limit', () => {
  test.each(['allkeys-lru', 'volatile-ttl'])('causes a warning with the eviction policy %s', async (policy) => {
    const { url } = await start('--maxmemory', '100mb', '--maxmemory-policy', policy);
    expect(await warningsOf({ url })).toEqual([
      expect.stringMatching(new RegExp(`maxmemory-policy ${policy}, which evicts locks .* separate Redis server`)),
    ]);
  });

  test('causes no warning with noeviction or without a limit', async () => {
    const refusing = await start('--maxmemory', '100mb', '--maxmemory-policy', 'noeviction');
    expect(await warningsOf({ url: refusing.url })).toEqual([]);
    const boundless = await start('--maxmemory-policy', 'allkeys-lru');
    expect(await warningsOf({ url: boundless.url })).toEqual([]);
  });
});

describe('a master with a replica', () => {
  let master: RedisServer;
  let replica: RedisServer;
  beforeAll(async () => {
    // Otherwise a master waits for 5 s before it sends its data.
    master = await start('--repl-diskless-sync-delay', '0');
    replica = await start('--replicaof', '127.0.0.1', String(master.port));
    const admin = await (clientFamilies[0] as ClientFamily).connect({ url: master.url });
    await until(async () => Number(await admin.send('WAIT', '1', '100')) >= 1);
    admin.close();
  });

  test('causes no warning for locks', async () => {
    expect(await warningsOf({ url: master.url })).toEqual([]);
  });

  test('causes no warning for records', async () => {
    expect(await recordWarningsOf(master.url)).toEqual([]);
  });

  test('fails records that too few replicas have confirmed', async () => {
    const recordsOf = (count: number) => redisRecords({ url: master.url, waitReplicas: { count, timeout: '1s' } });
    const [records, tooStrict] = [recordsOf(1), recordsOf(2)];
    try {
      await expect(tooStrict.open()).rejects.toThrow('of 2 replicas confirmed the record');
      await records.open();
      await records.acquire('strict', 'owner', '', NEVER);
      await replica.pause();
      await expect(records.complete('strict', 'owner', 'paid', NEVER)).rejects.toThrow('0 of 1 replicas confirmed');
    } finally {
      replica.resume();
      await Promise.all([records.close(), tooStrict.close()]);
    }
  });

  test('waits for the replica after every kind of grant and renewal', async () => {
    const store = redisStore({ url: master.url, waitReplicas: { count: 1, timeout: '2500ms' }, commandTimeout: '10s' });
    await store.open();
    const modes = [EXCLUSIVE, SHARED, modeOf(2)];
    const takeEach = (wait = false) => modes.map((mode) => take(store, newOwner(), { mode, wait, ttl: NEVER }));
    try {
      const [held, lost] = [await Promise.all(takeEach()), await Promise.all(takeEach())];
      await Promise.all(lost.map((hold) => hold.release()));
      const { key, owner: from } = await take(store, newOwner(), { ttl: NEVER });
      await replica.pause();
      // A lost lease must not exempt the others of its request.
      const renewals = store.renew!([...held, ...lost].map((hold) => ({ hold, ttl: NEVER })));
      const transfer = store.transfer!({ key, from, owner: newOwner(), label: '', ttl: NEVER });
      const grants = await Promise.allSettled([...takeEach(), ...takeEach(true), transfer]);
      const unconfirmed = { reason: { message: expect.stringContaining('0 of 1 replicas confirmed') } };
      expect(grants).toMatchObject(grants.map(() => unconfirmed));
      expect((await renewals).slice(0, held.length)).toEqual(held.map(() => 'unknown'));
    } finally {
      replica.resume();
      await store.close();
    }
  });

  describe.each(clientFamilies.map((family) => [family.name, family] as const))('%s', (_, family) => {
    let connected: TestClient;
    beforeAll(async () => (connected = await family.connect({ url: master.url })));
    afterAll(() => connected.close());
    const storeOf = (options: Partial<RedisStoreOptions> = {}) =>
      redisStore({
        client: connected.client,
        waitReplicas: { count: 1, timeout: '1500ms' },
        commandTimeout: '10s',
        ...options,
      });

    test('confirms acquisitions and renewals on the replica', async () => {
      const store = storeOf();
      await store.open();
      const hold = await take(store, `confirmed ${family.name}`);
      expect(await store.renew?.([{ hold, ttl: 10_000 }])).toEqual(['renewed']);
      expect(await hold.release()).toBe(true);
      await store.close();
      // The user's client is not closed with the store.
      expect(await connected.send('PING')).toBe('PONG');
    });

    test('grants nothing that the replica has not confirmed, and does not block the client meanwhile', async () => {
      const store = storeOf();
      await store.open();
      const key = `unconfirmed ${family.name}`;
      const held = await take(store, `held ${family.name}`, { ttl: 60_000 });
      const { validUntil } = held;
      await replica.pause();
      try {
        const refused = expect(take(store, key)).rejects.toMatchObject({
          code: 'LOCK_STORE',
          message: expect.stringMatching(/0 of 1 replicas confirmed the lock within 1500 ms \(waitReplicas\)/),
          retryable: true,
        });
        // The user's connection replies while another one is blocked in WAIT.
        await until(async () => String(await connected.send('INFO', 'clients')).includes('blocked_clients:1'));
        await refused;
        expect(await store.renew?.([{ hold: held, ttl: 60_000 }])).toEqual(['unknown']);
        expect(held.validUntil).toBe(validUntil);
      } finally {
        replica.resume();
      }
      await store.close();
    });

    test('fails to open with fewer replicas than required', async () => {
      const store = storeOf({ waitReplicas: { count: 2, timeout: '1s' } });
      await expect(store.open()).rejects.toThrow(/[01] of 2 replicas confirmed the lock within 1000 ms/);
      await store.close();
    });
  });
});

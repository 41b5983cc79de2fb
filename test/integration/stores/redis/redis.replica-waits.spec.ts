// What the stores do about replicas if waitReplicas is not set.
import { describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { SHARED, type LockStore } from '../../../../lib/core/contract/index.js';
import { IdempotencyModule, IdempotencyService } from '../../../../lib/idempotency/index.js';
import { LockModule, LockService } from '../../../../lib/index.js';
import { redisRecords, redisStore, type RedisStoreOptions } from '../../../../lib/stores/redis/store/index.js';
import { findRedis6, hasServer } from '../../../../tools/servers/binaries.mjs';
import { RedisCluster } from '../../../../tools/servers/redis/redis-cluster.js';
import { ask } from '../../../../tools/servers/redis/redis-sentinel-ask.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { ReplicationGate } from '../../../../tools/servers/redis/replication-gate.js';
import { RestrictingProxy, type Restrictions } from '../../../../tools/servers/redis/restricting-proxy.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { serverStarter, storeOpener, useCleanUps } from '../../../support/clean-ups.js';
import { silent } from '../../../support/fakes/silent-logger.js';
import { documentedAcl, withoutFields } from '../../../support/stores/redis/hosted-redis.js';
import { clientFamilies } from '../../../support/stores/redis/redis-clients.js';
import { clusterClients } from '../../../support/stores/redis/redis-cluster-clients.js';
import { NEVER, newOwner, request, take } from '../../../support/stores/requests.js';
import { elapse, until } from '../../../support/time.js';

const cleanUps = useCleanUps();
const [started, opened] = [serverStarter(cleanUps), storeOpener(cleanUps)];
const commandTimeout = '10s';
const LAG = 150;

/** A primary, and a replica whose link can be slowed down. */
async function startPair({ isAttached = true, binary = undefined as string | undefined } = {}) {
  const args = ['--repl-diskless-sync-delay', '0'];
  const [primary, replica] = await Promise.all([0, 1].map(() => started(RedisServer.start({ binary, args }))));
  const gate = await started(ReplicationGate.start(primary!.port));
  const attach = async (): Promise<void> => {
    await ask(replica!.port, 'REPLICAOF', '127.0.0.1', String(gate.port));
    // A replica is sent the writes only after its first report.
    await until(async () => {
      await ask(primary!.port, 'INCR', 'attached');
      return /state=online,offset=[1-9]/.test(String(await ask(primary!.port, 'INFO', 'replication')));
    });
  };
  const promote = async (): Promise<void> => {
    await primary!.kill();
    await ask(replica!.port, 'REPLICAOF', 'NO', 'ONE');
  };
  if (isAttached) await attach();
  return { primary: primary!, replica: replica!, gate, attach, promote };
}

async function callsOf(port: number, command: string): Promise<number> {
  const stats = String(await ask(port, 'INFO', 'commandstats'));
  return Number(new RegExp(`cmdstat_${command}:calls=(\\d+)`).exec(stats)?.[1] ?? 0);
}

async function openLocks(options: RedisStoreOptions): Promise<{ store: LockStore; warnings: string[] }> {
  const store = redisStore({ commandTimeout, ...options });
  const warnings: string[] = [];
  store.onWarning = (warning) => warnings.push(warning);
  return { store: await opened(store), warnings };
}

/** Takes a lock, and returns whether the replica had it at that moment. */
async function isReplicated(store: LockStore, { port }: RedisServer): Promise<boolean> {
  const { key } = await take(store, newOwner(), { ttl: NEVER });
  return Number(await ask(port, 'EXISTS', `{lock::${key}}`)) === 1;
}

async function createUser({ port }: RedisServer, rules: readonly string[]): Promise<string> {
  await ask(port, 'ACL', 'SETUSER', 'app', ...rules);
  return `redis://app:password@127.0.0.1:${port}`;
}

describe('a promotion right after a write', () => {
  it.each([
    ...clientFamilies.map((family) => [family.name, family, undefined] as const),
    ...(hasServer('redis6') ? [['Redis 6.0', clientFamilies[0]!, findRedis6()] as const] : []),
  ])('grants no lock twice, and runs no call again (%s)', async (_, family, binary) => {
    const { primary, replica, gate, promote } = await startPair({ binary });
    const user = await family.connect({ url: primary.url });
    cleanUps.push(() => user.close());
    const { store, warnings } = await openLocks({ client: user.client });
    const records = await opened(redisRecords({ client: user.client, commandTimeout }));
    await records.acquire('paid', 'first', '', NEVER);
    gate.lag(LAG);
    await Promise.all([take(store, 'key', { ttl: NEVER }), records.complete('paid', 'first', 'receipt', NEVER)]);
    await promote();

    const next = await opened(redisStore({ url: replica.url, commandTimeout }));
    expect(await next.acquire(request('key'))).toMatchObject({ acquired: false });
    const nextRecords = await opened(redisRecords({ url: replica.url, commandTimeout }));
    expect(await nextRecords.acquire('paid', 'second', '', NEVER)).toMatchObject({ response: 'receipt' });
    expect(warnings).toEqual([]);
  });

  it('loses the lock with waitReplicas: false', async () => {
    const { primary, replica, gate, promote } = await startPair();
    const { store } = await openLocks({ url: primary.url, waitReplicas: false });
    gate.lag(Infinity);
    await take(store, 'key', { ttl: NEVER });
    expect(await callsOf(primary.port, 'wait')).toBe(0);
    await promote();
    await take(await opened(redisStore({ url: replica.url, commandTimeout })), 'key');
  });
});

it.each([
  ['has stalled', Infinity],
  ['is slower than that', 2 * LAG],
])('serves calls with a short wait on free keys if the replica %s', async (_, lag) => {
  const { primary, gate } = await startPair();
  const options = { url: primary.url, commandTimeout };
  const imports = [
    LockModule.forRoot({ store: redisStore(options), wait: '100ms' }),
    IdempotencyModule.forRoot({ records: redisRecords(options), wait: '100ms' }),
  ];
  const app = await (await Test.createTestingModule({ imports }).setLogger(silent).compile()).init();
  cleanUps.push(() => app.close());
  gate.lag(lag);
  // The later calls are held up by the WAIT of the first.
  const calls = [0, 50, 100].flatMap((delay) => [
    elapse(delay).then(() => app.get(LockService).withLock(`key:${delay}`, () => 'ran')),
    elapse(delay).then(() => app.get(IdempotencyService).run(`key:${delay}`, () => 'ran')),
  ]);
  expect(await Promise.all(calls)).toEqual(Array(6).fill('ran'));
});

it('waits after every kind of grant, renewal and completion, but not for a short lease', async () => {
  const { primary } = await startPair();
  const { store } = await openLocks({ url: primary.url });
  const records = await opened(redisRecords({ url: primary.url, commandTimeout }));
  const waitsOf = async (write: () => Promise<unknown>): Promise<number> => {
    const before = await callsOf(primary.port, 'wait');
    await write();
    return (await callsOf(primary.port, 'wait')) - before;
  };
  const [hold, shared] = [await take(store, 'held'), await take(store, 'shared', { mode: SHARED })];
  for (const write of [
    () => take(store, 'shared', { mode: SHARED }),
    () => store.renew!([{ hold, ttl: NEVER }]),
    () => store.renew!([{ hold: shared, ttl: NEVER }]),
    () => store.transfer!({ key: 'held', from: hold.owner, owner: newOwner(), label: '', ttl: NEVER }),
    () => records.acquire('paid', 'owner', '', NEVER),
    () => records.extend('paid', 'owner', NEVER),
    () => records.complete('paid', 'owner', 'receipt', NEVER),
  ]) {
    expect([String(write), await waitsOf(write)]).toEqual([String(write), 1]);
  }
  expect(await waitsOf(() => store.acquire(request('held')))).toBe(0);
  expect(await waitsOf(() => take(store, 'short', { ttl: 900 }))).toBe(0);
});

it('sends no WAIT without a replica, and waits for one that attaches later', async () => {
  const { primary, replica, gate, attach } = await startPair({ isAttached: false });
  const { store } = await openLocks({ url: primary.url });
  await take(store, 'early');
  expect(await callsOf(primary.port, 'wait')).toBe(0);
  await attach();
  gate.lag(LAG);
  await elapse(1_100);
  expect(await isReplicated(store, replica)).toBe(true);
});

it('waits for a replica although the user may not run INFO', async () => {
  const { primary, replica, gate, attach } = await startPair({ isAttached: false });
  const url = await createUser(primary, [...documentedAcl('locks'), '-info']);
  const options = { enableReadyCheck: false };
  const early = await openLocks({ url, options });
  await attach();
  gate.lag(LAG);
  const late = await openLocks({ url, options });
  expect(await isReplicated(late.store, replica)).toBe(true);
  await until(async () => {
    await elapse(1_200);
    return isReplicated(early.store, replica);
  });
  expect([...early.warnings, ...late.warnings]).toEqual([]);
});

it.each(['connected_slaves|slave0', 'slave0', 'role'])('waits for a replica if INFO lacks %s', async (fields) => {
  const { primary, replica, gate } = await startPair();
  const { url } = await started(RestrictingProxy.start(primary.port, withoutFields(fields)));
  const { store } = await openLocks({ url });
  gate.lag(LAG);
  expect(await isReplicated(store, replica)).toBe(true);
});

it.each(['stalled', 'died'])(
  'grants after one WAIT if the replica has %s, and waits when it is back',
  async (fault) => {
    const { primary, replica, gate, attach } = await startPair();
    const { store, warnings } = await openLocks({ url: primary.url, commandTimeout: '400ms' });
    const before = await callsOf(primary.port, 'wait');
    if (fault === 'died') await replica.kill();
    else gate.lag(Infinity);
    const end = performance.now() + 3_000;
    while (performance.now() < end) {
      // The second call is sent while WAIT blocks the connection for longer than commandTimeout.
      await Promise.all([0, 50].map(async (delay) => (await take(store, await elapse(delay, newOwner()))).release()));
    }
    expect((await callsOf(primary.port, 'wait')) - before).toBeLessThanOrEqual(1);
    if (fault === 'stalled') expect(warnings).toEqual([expect.stringContaining('no replica has confirmed')]);
    else await replica.run().then(attach);
    gate.lag(LAG);
    await until(() => isReplicated(store, replica));
  },
);

it('shares the waits for a distant replica among all calls in flight', async () => {
  const { primary, gate } = await startPair();
  const records = await opened(redisRecords({ url: primary.url }));
  gate.lag(LAG);
  const keys = Array.from({ length: 64 * 30 }, newOwner);
  await Promise.all(keys.map((key) => records.acquire(key, 'owner', '', NEVER)));
  expect(await callsOf(primary.port, 'wait')).toBeLessThan(15);
});

it('grants nothing if the connection is lost before the replica has confirmed', async () => {
  const { primary, gate } = await startPair();
  const proxy = await started(TcpProxy.start(primary.port));
  const { store } = await openLocks({ url: `redis://127.0.0.1:${proxy.port}`, commandTimeout: '1s' });
  gate.lag(Infinity);
  const refused = expect(take(store, 'key')).rejects.toMatchObject({ code: 'LOCK_STORE', retryable: true });
  await until(async () => String(await ask(primary.port, 'INFO', 'clients')).includes('blocked_clients:1'));
  await primary.kill();
  await refused;
});

it('works without the permission for WAIT, with one warning and one denial', async () => {
  const { primary } = await startPair();
  const { store, warnings } = await openLocks({ url: await createUser(primary, [...documentedAcl('locks'), '-wait']) });
  for (let index = 0; index < 5; index += 1) await take(store, newOwner());
  expect(warnings).toEqual([expect.stringMatching(/refuses WAIT \(NOPERM .*Add \+wait/)]);
  expect(String(await ask(primary.port, 'INFO', 'commandstats'))).toMatch(/cmdstat_wait:calls=0,.*rejected_calls=1,/);
});

it.each<[string, number, NonNullable<Restrictions['command']>]>([
  ['refuses CLIENT', 0, (name) => (name === 'CLIENT' ? new Error('ERR unknown command') : undefined)],
  ['refuses WAIT', 1, (name) => (name === 'WAIT' ? new Error('no such thing') : undefined)],
  ['closes the connection at WAIT', 1, (name) => (name === 'WAIT' ? 'close' : undefined)],
])('works behind a proxy that %s', async (_, warned, command) => {
  const { primary } = await startPair();
  const proxy = await started(RestrictingProxy.start(primary.port, { command }));
  const { store, warnings } = await openLocks({ url: proxy.url, commandTimeout: '1s' });
  await (await take(store, 'key')).release();
  expect(warnings).toHaveLength(warned);
  expect((await callsOf(primary.port, 'wait')) > 0).toBe(warned === 0);
});

it('waits at the node of the key with a cluster client that has a keyPrefix', async () => {
  const cluster = await started(RedisCluster.start());
  const keyPrefix = 'app:';
  for (const family of ['ioredis6', 'ioredis5', 'redis6'] as const) {
    const { client, close } = await clusterClients[family]({ nodes: cluster.nodes, keyPrefix, options: { keyPrefix } });
    cleanUps.push(close);
    const records = await opened(redisRecords({ client, commandTimeout }));
    // A prefix moves the slots of keys with one length alike, possibly within each node.
    for (const key of Array.from({ length: 10 }, (_, index) => family + '.'.repeat(index))) {
      const name = `${keyPrefix}idempotency:record:${key}`;
      const { server } = await cluster.masterOfSlot(cluster.slotOf(name));
      const before = await callsOf(server.port, 'wait');
      await records.acquire(key, 'owner', '', NEVER);
      expect([await ask(server.port, 'EXISTS', name), await callsOf(server.port, 'wait')].map(Number)).toEqual([
        1,
        before + 1,
      ]);
    }
  }
}, 60_000);

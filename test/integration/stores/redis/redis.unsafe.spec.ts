// Servers that can lose locks or records, outside of development and tests.
import { beforeEach, describe, expect, it } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import type { LockStore, RecordStore } from '../../../../lib/core/contract/index.js';
import { LockModule, LockService, OnOneInstance } from '../../../../lib/index.js';
import { redlockStore } from '../../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../../lib/stores/redis/store/index.js';
import { findRedis6, hasServer } from '../../../../tools/servers/binaries.mjs';
import { RedisCluster } from '../../../../tools/servers/redis/redis-cluster.js';
import { ask } from '../../../../tools/servers/redis/redis-sentinel-ask.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { RestrictingProxy } from '../../../../tools/servers/redis/restricting-proxy.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { serverStarter, storeOpener, useCleanUps } from '../../../support/clean-ups.js';
import { silent } from '../../../support/fakes/silent-logger.js';
import { jobOf } from '../../../support/job-fleet.js';
import { inProduction } from '../../../support/stores/in-production.js';
import { withoutFields } from '../../../support/stores/redis/hosted-redis.js';
import { clientFamilies } from '../../../support/stores/redis/redis-clients.js';
import { clusterClients } from '../../../support/stores/redis/redis-cluster-clients.js';
import { NEVER, newOwner, take } from '../../../support/stores/requests.js';
import { until } from '../../../support/time.js';

const cleanUps = useCleanUps();
const [started, opened] = [serverStarter(cleanUps), storeOpener(cleanUps)];
beforeEach(() => inProduction(cleanUps));

const EVICTING = ['--maxmemory', '100mb', '--maxmemory-policy', 'volatile-lru'];
// Nothing listens on this port.
const WRITABLE_REPLICA = ['--replicaof', '127.0.0.1', '1', '--replica-read-only', 'no'];
const WITHOUT_INFO = ['--user', 'default', 'on', 'nopass', '~*', '&*', '+@all', '-@dangerous'];
const commandTimeout = '10s';
const nodeTimeout = '10s';

const start = (...args: string[]) => started(RedisServer.start({ args }));

/** Returns the URL of a proxy that hides fields of the server's replies. */
async function hiding(fields: string, { port }: RedisServer): Promise<string> {
  return (await started(RestrictingProxy.start(port, withoutFields(fields)))).url;
}

async function warningsOf(store: LockStore | RecordStore): Promise<string[]> {
  const warnings: string[] = [];
  store.onWarning = (warning) => warnings.push(warning);
  await opened(store);
  return [...warnings, ...('warnings' in store ? (store.warnings ?? []) : [])];
}

describe.each<[string, (url: string, allowDataLoss?: boolean) => Promise<LockStore | RecordStore>]>([
  ['redisStore', async (url, allowDataLoss) => redisStore({ url, allowDataLoss, commandTimeout })],
  ['redisRecords', async (url, allowDataLoss) => redisRecords({ url, allowDataLoss, commandTimeout })],
  [
    'redlockStore',
    async (url, allowDataLoss) =>
      redlockStore({ urls: [url, (await start()).url, (await start()).url], allowDataLoss, nodeTimeout }),
  ],
])('%s', (name, create) => {
  it('opens on a server that evicts only in development, or with allowDataLoss', async () => {
    const { url } = await start(...EVICTING, '--appendonly', 'yes');
    await expect(opened(await create(url))).rejects.toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringMatching(
        `maxmemory-policy volatile-lru.*managed Redis.*parameter group.* allowDataLoss: true to ${name}\\(\\)`,
      ),
    });
    expect(await warningsOf(await create(url, true))).toEqual([]);
    process.env['NODE_ENV'] = 'development';
    expect(await warningsOf(await create(url))).toEqual([expect.stringContaining('volatile-lru')]);
  });

  it.each([
    ['maxmemory', 'has the maxmemory-policy volatile-lru'],
    ['maxmemory_policy', 'does not report maxmemory_policy'],
    ['maxmemory|maxmemory_policy', 'does not report maxmemory_policy'],
  ])('opens on a server that evicts and hides %s only with allowDataLoss', async (fields, refusal) => {
    const url = await hiding(fields, await start(...EVICTING, '--appendonly', 'yes'));
    await expect(opened(await create(url))).rejects.toThrow(new RegExp(`${refusal}.* allowDataLoss: true`));
    expect(await warningsOf(await create(url, true))).toEqual([]);
  });

  it.each([
    ['maxmemory|connected_slaves', ['--maxmemory', '100mb', '--maxmemory-policy', 'noeviction']],
    ['maxmemory_policy', ['--maxmemory-policy', 'volatile-lru']],
  ])('opens on a server that hides %s, if its other fields show that it is safe', async (fields, args) => {
    expect(await warningsOf(await create(await hiding(fields, await start(...args, '--appendonly', 'yes'))))).toEqual(
      [],
    );
  });

  it('opens for a user who may not run INFO only with allowDataLoss, or once the ACL has +info', async () => {
    const { url } = await start(...WITHOUT_INFO, '--user', 'admin', 'on', 'nopass', '+@all', '--appendonly', 'yes');
    await expect(opened(await create(url))).rejects.toThrow(/does not report .*\+info.* allowDataLoss: true/);
    expect(await warningsOf(await create(url, true))).toEqual([]);
    const admin = await clientFamilies[0]!.connect({ url, username: 'admin', password: 'any' });
    cleanUps.push(() => admin.close());
    await admin.send('ACL', 'SETUSER', 'default', '+info');
    expect(await warningsOf(await create(url))).toEqual([]);
  });

  it('recognizes a writable replica whose INFO has no role', async () => {
    const url = await hiding('role', await start(...WRITABLE_REPLICA));
    await expect(opened(await create(url, true))).rejects.toThrow('is a replica that accepts writes');
  });

  it('refuses a server that reports its role nowhere', async () => {
    const { port } = await start(...WRITABLE_REPLICA, '--appendonly', 'yes');
    const command = (name: string, args: readonly string[]) =>
      name === 'HELLO' && args.length === 0 ? new Error('ERR unknown command') : undefined;
    const { url } = await started(RestrictingProxy.start(port, { ...withoutFields('role'), command }));
    await expect(opened(await create(url))).rejects.toThrow(/does not report role.* allowDataLoss: true/);
  });

  it.each([
    ['with', []],
    ['without', WITHOUT_INFO],
  ])('opens on a writable replica only after its promotion, %s INFO', async (_, args) => {
    process.env['NODE_ENV'] = 'test';
    const replica = await start(...WRITABLE_REPLICA, ...args, '--user', 'admin', 'on', 'nopass', '+@all');
    const store = await create(replica.url, true);
    await expect(opened(store)).rejects.toMatchObject({
      message: expect.stringContaining('is a replica that accepts writes'),
      retryable: true,
    });
    const admin = await clientFamilies[0]!.connect({ url: replica.url, username: 'admin', password: 'any' });
    cleanUps.push(() => admin.close());
    await admin.send('REPLICAOF', 'NO', 'ONE');
    await store.open();
  });
});

it.each(['aof_enabled', 'connected_slaves'])('records are refused on a stock server that hides %s', async (field) => {
  const url = await hiding(field, await start());
  await expect(opened(redisRecords({ url, commandTimeout }))).rejects.toThrow(`does not report ${field}`);
  expect(await warningsOf(redisStore({ url, commandTimeout }))).toEqual([]);
});

it('Redlock refuses a server that hides its run_id, and so can be listed twice', async () => {
  const twice = await start();
  const urls = [twice.url, await hiding('run_id', twice), (await start()).url];
  await expect(opened(redlockStore({ urls, nodeTimeout }))).rejects.toThrow('does not report run_id');
});

it('a passing failure of INFO is an outage, and no refusal', async () => {
  const command = (name: string, [section]: readonly string[]) =>
    name === 'INFO' && section === 'memory' ? new Error('BUSY Redis is busy running a script') : undefined;
  const { url } = await started(RestrictingProxy.start((await start(...EVICTING)).port, { command }));
  await expect(opened(redisStore({ url, commandTimeout }))).rejects.toMatchObject({ retryable: true });
});

describe.each(clientFamilies)('$name', (family) => {
  it('recognizes a writable replica without INFO', async () => {
    const user = await family.connect({ url: (await start(...WRITABLE_REPLICA, ...WITHOUT_INFO)).url });
    cleanUps.push(() => user.close());
    await expect(opened(redisStore({ client: user.client }))).rejects.toThrow('is a replica that accepts writes');
  });
});

it('a connection leaves a primary that has become a writable replica', async () => {
  const [old, promoted] = [await start('--replica-read-only', 'no'), await start()];
  const proxy = await started(TcpProxy.start(old.port));
  const store = await opened(redisStore({ url: `redis://127.0.0.1:${proxy.port}`, commandTimeout }));
  proxy.pointAt(promoted.port);
  await ask(old.port, 'REPLICAOF', '127.0.0.1', '1');
  await until(async () => {
    const { key } = await take(store, newOwner(), { ttl: NEVER });
    return Number(await ask(promoted.port, 'EXISTS', `{lock::${key}}`)) === 1;
  }, 5_000);
});

it('a node of Redlock that joins late, and evicts, does not vote until that has ended', async () => {
  const [first, second, late] = [await start(), await start(), await start(...EVICTING)];
  await late.kill();
  const store = await opened(redlockStore({ urls: [first.url, second.url, late.url], nodeTimeout: '1s' }));
  const warnings: string[] = [];
  store.onWarning = (warning) => warnings.push(warning);
  const isGranted = () => take(store, newOwner()).then(Boolean, () => false);
  await late.run();
  await until(async () => (await isGranted()) && warnings.length > 0);
  expect(warnings).toEqual([expect.stringMatching(/may not vote: .*volatile-lru/)]);
  await second.kill();
  expect(await isGranted()).toBe(false);
  await ask(late.port, 'CONFIG', 'SET', 'maxmemory-policy', 'noeviction');
  await until(isGranted);
});

describe.each([['7', undefined], ...(hasServer('redis6') ? [['6.0', findRedis6()]] : [])])('Redis %s', (_, binary) => {
  const stock = (...args: string[]) =>
    started(RedisServer.start({ binary, args: ['--save', '3600 1', '--repl-diskless-sync-delay', '0', ...args] }));

  it('with its stock settings keeps locks without a warning, but no records', async () => {
    const { url } = await stock();
    expect(await warningsOf(redisStore({ url, commandTimeout }))).toEqual([]);
    await expect(opened(redisRecords({ url, commandTimeout }))).rejects.toThrow(
      /neither an append-only file nor a replica.*"Turning on appendonly".*managed Redis.*persistence.* allowDataLoss: true to redisRecords/,
    );
    expect(await warningsOf(redisRecords({ url, commandTimeout, allowDataLoss: true }))).toEqual([]);
  });

  it('with its stock settings refuses a durable job at start-up, and runs that of runJob() with an error', async () => {
    const { url } = await stock();
    const errors: unknown[] = [];
    const boot = async (providers: Type[], allowDataLoss = false) => {
      const imports = [LockModule.forRoot({ store: redisStore({ url, commandTimeout, allowDataLoss }) })];
      const app = await Test.createTestingModule({ imports, providers })
        .setLogger({ ...silent, error: (line) => errors.push(line) })
        .compile();
      cleanUps.push(() => app.close());
      return (await app.init()).get(LockService);
    };
    const job = (retries: number) => [
      jobOf(() => undefined, Cron('0 3 * * *'), OnOneInstance({ key: 'settle', retries })),
    ];
    const refusal = /neither an append-only file nor a replica.*durable jobs.* allowDataLoss: true to redisStore/;
    await expect(boot(job(1))).rejects.toThrow(refusal);
    await boot(job(1), true);
    const locks = await boot(job(0));
    for (const key of ['north', 'south'])
      expect(await locks.runJob(key, { tick: new Date(), retries: 1 }, () => key)).toBe(key);
    expect(errors).toEqual([expect.stringMatching(refusal)]);
  });

  it('keeps records with a warning after it has lost its replica, or was promoted', async () => {
    const primary = await stock();
    const replica = await stock('--replicaof', '127.0.0.1', String(primary.port));
    const has = async ({ port }: RedisServer, text: string) => String(await ask(port, 'INFO')).includes(text);
    await until(() => has(replica, 'master_link_status:up'));
    await opened(redisRecords({ url: primary.url, commandTimeout }));
    await ask(replica.port, 'REPLICAOF', 'NO', 'ONE');
    await until(() => has(primary, 'connected_slaves:0'));
    for (const server of [primary, replica]) {
      const warned = [expect.stringContaining('no replica any more')];
      expect(await warningsOf(redisRecords({ url: server.url, commandTimeout }))).toEqual(warned);
      await ask(server.port, 'CONFIG', 'SET', 'repl-backlog-ttl', '1');
      await until(() => has(server, 'repl_backlog_active:0'));
      expect(await warningsOf(redisRecords({ url: server.url, commandTimeout }))).toEqual(warned);
    }
  });
});

it('a cluster is refused if any of its primaries evicts', async () => {
  const cluster = await started(RedisCluster.start());
  for (const family of ['ioredis6', 'redis6'] as const) {
    const { client, close } = await clusterClients[family]({ nodes: cluster.nodes });
    cleanUps.push(close);
    for (const primary of await cluster.masters()) {
      await primary.send('CONFIG', 'SET', 'maxmemory', '100mb', 'maxmemory-policy', 'allkeys-lru');
      await expect(opened(redisStore({ client, commandTimeout }))).rejects.toThrow(
        `:${primary.proxy.port} has the maxmemory-policy allkeys-lru`,
      );
      await primary.send('CONFIG', 'SET', 'maxmemory', '0');
    }
  }
}, 60_000);

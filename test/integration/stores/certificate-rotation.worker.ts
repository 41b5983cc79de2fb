// Two instances of a store, which compete for one key without a pause. See rotationCase() in tls-cases.ts.
import { errorMonitor, type EventEmitter } from 'node:events';
import tls, { type ConnectionOptions } from 'node:tls';
import type { LockStore, RecordStore } from '../../../lib/core/contract/index.js';
import { LockStoreError, LockUnavailableError } from '../../../lib/core/errors/index.js';
import { createLockService } from '../../../lib/lock-standalone.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { mongodbRecords, mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { newOwner } from '../../support/stores/requests.js';
import { elapse, until } from '../../support/time.js';
import { answerCalls } from '../../support/workers/answer-calls.js';
import type { TlsSettings } from './tls-cases.js';

export interface RotationConfig {
  readonly store: keyof typeof STORES;
  /** One for each node of Redlock, and otherwise one. */
  readonly urls: readonly string[];
  readonly settings: Required<TlsSettings>;
}

export type RotationCommands = typeof commands;

const { store: name, urls, settings } = JSON.parse(process.argv[2]!) as RotationConfig;
const url = urls[0]!;
const address = { host: '127.0.0.1', port: Number(new URL(url).port) };
const socket = { ...settings, tls: true } as const;

// Short, so that connections are replaced during the outage. A call that times out is simply followed by another.
const TIMEOUTS = { commandTimeout: '1s', connectTimeout: '2s' } as const;
const TTL_MS = 3_000;

const ioredis = () => import('ioredis');
const nodeRedis = () => import('../../support/stores/redis/node-redis.js');
const nodeRedisClient = async (node: string) => (await nodeRedis()).createClient({ url: node, socket });

const STORES = {
  'Redis on ioredis': () => redisStore({ url, options: { tls: settings }, ...TIMEOUTS }),
  'Redis on node-redis': async () => redisStore({ client: await nodeRedisClient(url), ...TIMEOUTS }),
  'Redis records on ioredis': () => redisRecords({ url, options: { tls: settings }, ...TIMEOUTS }),
  'Redis records on node-redis': async () => redisRecords({ client: await nodeRedisClient(url), ...TIMEOUTS }),
  'Sentinel on ioredis': async () => {
    const secure = { sentinelTLS: settings, enableTLSForSentinelMode: true, tls: settings };
    const client = new (await ioredis()).Redis({ name: 'main', sentinels: [address], ...secure, lazyConnect: true });
    return redisStore({ client, ...TIMEOUTS });
  },
  'Sentinel on node-redis': async () => {
    const secure = { sentinelClientOptions: { socket }, nodeClientOptions: { socket } };
    const client = (await nodeRedis()).createSentinel({ name: 'main', sentinelRootNodes: [address], ...secure });
    return redisStore({ client, ...TIMEOUTS });
  },
  'Cluster on ioredis': async () => {
    const client = new (await ioredis()).Cluster([address], { redisOptions: { tls: settings }, lazyConnect: true });
    return redisStore({ client, ...TIMEOUTS });
  },
  'Cluster on node-redis': async () => {
    const client = (await nodeRedis()).createCluster({ rootNodes: [{ socket: address }], defaults: { socket } });
    return redisStore({ client, ...TIMEOUTS });
  },
  'Redlock on ioredis': () => redlockStore({ urls, options: { tls: settings }, connectTimeout: '2s' }),
  'Redlock on node-redis': async () =>
    redlockStore({ clients: await Promise.all(urls.map(nodeRedisClient)), connectTimeout: '2s' }),
  PostgreSQL: () => postgresStore({ connection: { connectionString: url, ssl: settings }, ...TIMEOUTS }),
  'PostgreSQL records': () => postgresRecords({ connection: { connectionString: url, ssl: settings }, ...TIMEOUTS }),
  MySQL: () => mysqlStore({ connection: { uri: url, ssl: settings }, ...TIMEOUTS }),
  'MySQL records': () => mysqlRecords({ connection: { uri: url, ssl: settings }, ...TIMEOUTS }),
  MongoDB: () => mongodbStore({ url, options: socket, ...TIMEOUTS }),
  'MongoDB records': () => mongodbRecords({ url, options: socket, ...TIMEOUTS }),
  etcd: () => {
    const credentials = {
      rootCertificate: Buffer.from(settings.ca),
      certChain: Buffer.from(settings.cert),
      privateKey: Buffer.from(settings.key),
    };
    return etcdStore({ hosts: url, credentials, ...TIMEOUTS });
  },
};

/** Returns a function that makes one call, and resolves with whether it has run. */
async function callerOf(store: LockStore | RecordStore): Promise<() => Promise<boolean>> {
  const key = name.replaceAll(' ', '-');
  if ('complete' in store) {
    return async () => {
      const owner = newOwner();
      await store.open();
      const { state } = await store.acquire(key, owner, '', TTL_MS);
      if (state === 'acquired') await store.release(key, owner).catch(() => undefined);
      return state === 'acquired';
    };
  }
  const locks = await createLockService({ store, lazyConnect: true, logger: false });
  return () => locks.withLock(key, { ttl: TTL_MS, wait: '1s' }, () => elapse(10, true));
}

/** For each instance, the outcomes of the calls that have begun in the current phase. */
let outcomes: string[][] = [[], []];
let refusedCertificates = 0;

const { connect } = tls;
tls.connect = ((options: ConnectionOptions, onSecure?: () => void) =>
  // Unlike an error listener, a monitor leaves an unhandled error uncaught.
  (connect(options, onSecure) as EventEmitter).on(errorMonitor, ({ code }: NodeJS.ErrnoException) => {
    if (code === 'DEPTH_ZERO_SELF_SIGNED_CERT') refusedCertificates += 1;
  })) as typeof connect;

const isOutage = (error: unknown) => error instanceof LockUnavailableError || error instanceof LockStoreError;

async function keepCalling(instance: number): Promise<never> {
  const call = await callerOf(await STORES[name]());
  for (;;) {
    const phase = outcomes[instance]!;
    phase.push(
      await call().then(
        (hasRun) => (hasRun ? 'ran' : 'in flight'),
        (error: unknown) => (isOutage(error) ? 'unavailable' : String(error)),
      ),
    );
    await elapse(20);
  }
}

const commands = {
  /** Resolves when each instance has run a new call. */
  async untilRunning(): Promise<void> {
    outcomes = [[], []];
    await until(() => outcomes.every((each) => each.includes('ran')), 30_000);
  },

  /** Returns the distinct outcomes of new calls, once the certificate was refused repeatedly or a call has run. */
  async observeOutage(): Promise<string[]> {
    outcomes = [[], []];
    refusedCertificates = 0;
    const isRefused = () => refusedCertificates >= 2 && outcomes.every((each) => each.length >= 2);
    await until(() => isRefused() || outcomes.flat().includes('ran'), 30_000);
    return [...new Set(outcomes.flat())];
  },
};

for (const instance of outcomes.keys()) void keepCalling(instance);
answerCalls(commands);

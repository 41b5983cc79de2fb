// The ACLs and eviction policies that operators set up without knowing the store.
import { afterAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { createRequire } from 'node:module';
import type { LockStore, RecordStore } from '../../../../lib/core/contract/index.js';
import { redlockStore, type RedlockInstance } from '../../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../../lib/stores/redis/store/index.js';
import { findRedis6, hasServer } from '../../../../tools/servers/binaries.mjs';
import { ask } from '../../../../tools/servers/redis/redis-sentinel-ask.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { startAll } from '../../../../tools/servers/server-process.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { failureOf } from '../../../support/failure.js';
import { take } from '../../../support/stores/requests.js';
import { until } from '../../../support/time.js';
import { locks, records, startAndUse } from '../sql/sql-features.js';

const Redlock = createRequire(import.meta.url)('redlock') as new (clients: Redis[]) => RedlockInstance;
const patient = { commandTimeout: '10s' } as const;
const nodeTimeout = '10s';

const servers = new Map([['7', await RedisServer.start()]]);
if (hasServer('redis6')) servers.set('6.0', await RedisServer.start({ binary: findRedis6() }));
const cleanUps = useCleanUps();
afterAll(() => Promise.all([...servers.values()].map((server) => server.stop())));

function closing<T extends { close(): Promise<unknown> }>(store: T): T {
  cleanUps.push(() => store.close());
  return store;
}

type Store = LockStore | RecordStore;
const use = (store: Store) => startAndUse(closing('guarantees' in store ? locks(store) : records(store)));

describe.each([...servers])('on Redis %s', (version, server) => {
  const url = server.url.replace('//', '//app:password@');
  const client = (keyPrefix = '') => new Redis(url, { lazyConnect: true, keyPrefix });
  const allow = (...rules: string[]) =>
    ask(
      server.port,
      'ACL',
      'SETUSER',
      'app',
      'reset',
      'on',
      '>password',
      '+@all',
      ...rules,
      ...(version === '7' ? ['&*'] : []),
    );

  describe.each<[name: string, pattern: string, create: () => Store]>([
    ['redisStore', '~{lock*', () => redisStore({ url, ...patient })],
    ['redisStore with a prefix', '~{a\\[1\\]*', () => redisStore({ url, prefix: 'a[1]', ...patient })],
    ['redisStore with a keyPrefix', '~app:{lock*', () => redisStore({ client: client('app:'), ...patient })],
    ['redisRecords', '~idempotency:record:*', () => redisRecords({ url, ...patient })],
    ['redlockStore', '~lock::*', () => redlockStore({ urls: [url], nodeTimeout })],
  ])('%s', (_, pattern, create) => {
    it('works without the dangerous commands', async () => {
      await allow('-@dangerous', '~*');
      await use(create());
    });

    it(`names ${pattern} if its keys are denied, and works with that`, async () => {
      await allow('~shop:*', '~locks:*');
      const error = await failureOf(closing(create()).open());
      expect(error).toMatchObject({ retryable: false, message: expect.stringContaining(`allow the keys ${pattern})`) });
      await allow(pattern);
      await use(create());
    });
  });

  it('redisStore works within the keys of the application if they match the keyPrefix', async () => {
    await allow('~shop:*');
    await use(redisStore({ client: new Redis(url, { keyPrefix: 'shop:', lazyConnect: true }), ...patient }));
  });

  it('redlockStore({ redlock }) works without the dangerous commands, and names the keys that it lacks', async () => {
    const store = closing(redlockStore({ redlock: new Redlock([client()]), nodeTimeout }));
    await allow('-@dangerous', '~locks:*');
    await expect(store.open()).rejects.toThrow('allow the keys ~probe* for the start-up check');
    await allow('-@dangerous', '~locks:*', '~probe*');
    await store.open();
    expect(await (await take(store, 'locks:1')).release()).toBe(true);
    await expect(take(store, 'other')).rejects.toThrow('those that the application locks');
  });
});

it.each(['busy', 'idle'])(
  'Redlock warns of each node that evicts keys, also of one that joins while the store is %s',
  async (state) => {
    const nodes = await startAll(3, () =>
      RedisServer.start({ args: ['--maxmemory', '100mb', '--maxmemory-policy', 'volatile-lru'] }),
    );
    cleanUps.push(() => Promise.all(nodes.map((node) => node.stop())));
    const [evicting, safe, late] = nodes as [RedisServer, RedisServer, RedisServer];
    await ask(safe.port, 'CONFIG', 'SET', 'maxmemory-policy', 'noeviction');
    await late.kill();
    const store = closing(
      redlockStore({ urls: nodes.map(({ url }) => url), nodeTimeout: '2s', connectTimeout: '30s' }),
    );
    const reported: string[] = [];
    store.onWarning = (warning) => reported.push(warning);
    const eviction = ({ port }: RedisServer) => `:${port} has the maxmemory-policy volatile-lru, which evicts locks`;

    await store.open();
    expect(store.warnings).toEqual([
      expect.stringContaining(eviction(evicting)),
      expect.stringContaining('cannot vote'),
    ]);
    await late.run();
    await until(async () => {
      if (state === 'busy') await store.inspect('key');
      return reported.some((warning) => warning.includes(eviction(late)));
    });
  },
);

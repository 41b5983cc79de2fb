import { afterAll, expect, test } from '@jest/globals';
import { Redis } from 'ioredis';
import { storeFromUrl } from '../../../../lib/cli/store-from-url.js';
import { redisStore } from '../../../../lib/stores/redis/store/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { proxyFaults } from '../../../support/stores/proxy-faults.js';
import { take } from '../../../support/stores/requests.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { REDIS_GUARANTEES } from '../../../support/stores/redis/redis-guarantees.js';
import { socketOutages } from '../../../support/stores/socket-outages.js';

const server = await RedisServer.start();
const proxy = await TcpProxy.start(server.port);
const path = await proxy.listenOnSocket();
afterAll(() => Promise.all([proxy.stop(), server.stop()]));

const cleanUps = useCleanUps();

socketOutages({ guarantees: REDIS_GUARANTEES, hooks: proxyFaults(proxy, server) }, (commandTimeout) =>
  redisStore({ url: path, commandTimeout, reservationTtl: '3s' }),
);

test('a unix:// URL selects the user and the database', async () => {
  const admin = new Redis(server.url, { db: 3 });
  cleanUps.push(() => admin.disconnect());
  await admin.call('ACL', 'SETUSER', 'app', 'on', '>p@ss', '~*', '&*', '+@all');
  const store = await storeFromUrl(`unix://app:p%40ss@${path}?db=3`, {});
  cleanUps.push(() => store.close());
  await store.open();
  await take(store, 'key');
  expect(await admin.call('CLIENT', 'LIST')).toMatch(/db=3 .*user=app/);
});

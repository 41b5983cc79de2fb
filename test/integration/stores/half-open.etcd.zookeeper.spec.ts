import { afterAll, expect, it } from '@jest/globals';
import { Etcd3 } from 'etcd3';
import type { LockStore } from '../../../lib/core/contract/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { EtcdBackend } from '../../support/stores/etcd-backend.js';
import { take } from '../../support/stores/requests.js';
import { connectedClient, ZookeeperBackend } from '../../support/stores/zookeeper-backend.js';
import { TICK_TIME } from '../../../tools/servers/zookeeper-server.js';
import { until } from '../../support/time.js';

const TTL = 15_000;

const [etcd, zookeeper] = await Promise.all([
  EtcdBackend.start(),
  ZookeeperBackend.start({ config: [`maxSessionTimeout=${TTL}`] }),
]);
const cleanUps = useCleanUps();
afterAll(() => Promise.all([etcd.stop(), zookeeper.stop()]));

it('locks are kept when their connections are left half-open, with own and supplied clients', async () => {
  const etcdClient = new Etcd3({ hosts: etcd.url });
  const zookeeperClient = await connectedClient(zookeeper.url, { sessionTimeout: TTL });
  cleanUps.push(
    () => etcdClient.close(),
    () => zookeeperClient.close(),
  );
  const stores: LockStore[] = [
    etcdStore({ hosts: etcd.url, connectTimeout: '30s' }),
    etcdStore({ client: etcdClient, connectTimeout: '30s' }),
    zookeeperStore({
      connectionString: zookeeper.url,
      sessionTimeout: TTL,
      tickTime: TICK_TIME,
      connectTimeout: '30s',
    }),
    zookeeperStore({ client: zookeeperClient, tickTime: TICK_TIME, connectTimeout: '30s' }),
  ];
  cleanUps.push(() => Promise.all(stores.map((store) => store.close())));
  await Promise.all(stores.map((store) => store.open()));
  const holds = await Promise.all(stores.map((store, index) => take(store, `key:${index}`, { ttl: TTL })));

  etcd.proxy.halfOpen();
  zookeeper.proxy.halfOpen();

  // Only a keep-alive on a new connection can move a deadline this far. A lost hold has none.
  const beyondFault = performance.now() + TTL;
  await until(() => holds.every(({ validUntil }) => validUntil > beyondFault || validUntil === -Infinity));
  expect(await Promise.all(holds.map((hold) => hold.release()))).toEqual([true, true, true, true]);
});

import { afterAll, expect, test } from '@jest/globals';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { EtcdCluster } from '../../../tools/servers/etcd-cluster.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import { TestEngine } from '../../support/test-engine.js';
import { until } from '../../support/time.js';

const SESSION = 3_000;

const cluster = await EtcdCluster.start();
const proxies = await Promise.all(cluster.members.map(({ port }) => TcpProxy.start(port)));
const cutOff = new TestEngine(etcdStore({ hosts: proxies.map(({ port }) => `http://127.0.0.1:${port}`) }));
const next = new TestEngine(etcdStore({ hosts: cluster.urls }));

afterAll(async () => {
  for (const proxy of proxies) proxy.heal();
  await Promise.all([cutOff, next].map(({ engine }) => engine.close(0)));
  await Promise.all(proxies.map((proxy) => proxy.stop()));
  await cluster.stop();
});

test('a holder that is cut off from all members is notified before the next can be granted', async () => {
  const key = 'cut off';
  const hold = await cutOff.acquire(key, { ttl: SESSION });
  const { signal } = hold;
  const waiting = next.acquire(key, { wait: 30_000 });
  await until(async () => (await cutOff.store.inspect(key))?.waiters === 1);
  for (const proxy of proxies) proxy.blackHole();
  const successor = await waiting;
  expect(signal.aborted).toBe(true);
  expect(successor.fencingToken).toBeGreaterThan(hold.fencingToken);
  for (const proxy of proxies) proxy.heal();
  const again = cutOff.acquire(key, { ttl: SESSION, wait: 30_000 });
  expect(await successor.release()).toBe(true);
  expect(await (await again).release()).toBe(true);
}, 60_000);

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, test } from '@jest/globals';
import { zookeeperStore } from '../../lib/stores/coordination/zookeeper/index.js';
import { useCleanUps } from '../support/clean-ups.js';
import { connectedClient } from '../support/stores/zookeeper-backend.js';
import { ZookeeperCluster } from '../../tools/servers/zookeeper-cluster.js';
import { SAMPLE_TIMING, TICK_TIME } from '../../tools/servers/zookeeper-server.js';
import { TestEngine } from '../support/test-engine.js';
import { until } from '../support/time.js';

const SESSION = 4 * TICK_TIME;

const cleanUps = useCleanUps();

async function ensemble(settings?: Parameters<typeof ZookeeperCluster.start>[0]): Promise<ZookeeperCluster> {
  const cluster = await ZookeeperCluster.start(settings);
  cleanUps.push(() => cluster.stop());
  return cluster;
}

describe('zookeeper, three servers', () => {
  test('a holder whose server is cut off from its leader is notified before the next is granted', async () => {
    // So patient that the follower goes on answering reads, from what it knows, for ten seconds.
    const cluster = await ensemble({ proxied: true, config: ['syncLimit=20'] });
    const follower = cluster.members[2]!;
    // The proxies are on the follower's side only.
    while ((await cluster.leader()) === follower) {
      await follower.kill();
      await cluster.leader();
      await follower.run();
    }
    const holder = await engine(follower.url);
    const others = await engine(
      cluster.members
        .slice(0, 2)
        .map(({ url }) => url)
        .join(','),
    );
    const reader = await connectedClient(follower.url);
    cleanUps.push(() => reader.close());
    const hold = await holder.acquire('cut');
    const told = once(hold.signal, 'abort').then(() => performance.now());
    const next = others.acquire('cut', { wait: 20_000 }).then((lock) => ({ lock, at: performance.now() }));
    await until(async () => (await holder.store.inspect('cut'))?.waiters === 1);
    for (const proxy of cluster.proxies) proxy.blackHole();
    const toldAt = await told;
    // It is the server that is wrong, not gone.
    await new Promise<void>((resolve, reject) =>
      reader.getChildren('/', undefined, (error) => (error ? reject(error) : resolve())),
    );
    const { lock, at } = await next;
    assert.ok(toldAt < at, `told ${toldAt - at} ms after the next had been granted`);
    assert.ok(lock.fencingToken > hold.fencingToken);
    for (const proxy of cluster.proxies) proxy.heal();
    assert.equal(await lock.release(), true);
  }, 120_000);

  test('with the sample configuration and no option, locks survive a leader that goes silent', async () => {
    const cluster = await ensemble({ config: SAMPLE_TIMING });
    // Each picks a server at random.
    const holders = Array.from({ length: 6 }, () => new TestEngine(zookeeperStore({ connectionString: cluster.url })));
    for (const holder of holders) cleanUps.push(() => holder.close());
    await Promise.all(holders.map(({ engine }) => engine.open()));
    const holds = await Promise.all(holders.map((holder, index) => holder.acquire(`key:${index}`)));
    await (await cluster.leader()).pause();
    const isServed = ({ store }: TestEngine) =>
      store.inspect('any').then(
        () => true,
        () => false,
      );
    // Until the followers give up on the leader, they still serve reads.
    await sleep(12_000);
    await until(async () => (await Promise.all(holders.map(isServed))).every(Boolean), 60_000);
    assert.deepEqual(
      await Promise.all(holds.map((hold) => hold.release())),
      holds.map(() => true),
    );
  }, 120_000);
});

async function engine(connectionString: string): Promise<TestEngine> {
  const times = { sessionTimeout: 2 * SESSION, tickTime: TICK_TIME, commandTimeout: '5s' } as const;
  const started = new TestEngine(zookeeperStore({ connectionString, root: '/faults', ...times }));
  cleanUps.push(() => started.close());
  await started.engine.open();
  return started;
}

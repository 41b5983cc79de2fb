import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, test } from '@jest/globals';
import { leaseDeadline } from '../../../lib/core/contract/index.js';
import { zookeeperStore, type ZookeeperStoreOptions } from '../../../lib/stores/coordination/zookeeper/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { take } from '../../support/stores/requests.js';
import { connectedClient } from '../../support/stores/zookeeper-backend.js';
import { ZookeeperCluster } from '../../../tools/servers/zookeeper-cluster.js';
import { SAMPLE_TIMING, TICK_TIME, type ZookeeperServer } from '../../../tools/servers/zookeeper-server.js';
import { TestEngine } from '../../support/test-engine.js';
import { until } from '../../support/time.js';

const SESSION = 8 * TICK_TIME;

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
    const leader = await cluster.leader();
    const follower = cluster.members.find((member) => member !== leader)!;
    const holder = await engine(only(follower));
    const others = await engine(allBut(follower, cluster));
    const reader = await connectedClient(follower.url);
    cleanUps.push(() => reader.close());
    const hold = await holder.acquire('cut');
    const told = once(hold.signal, 'abort').then(() => performance.now());
    const next = others.acquire('cut', { wait: 20_000 }).then((lock) => ({ lock, at: performance.now() }));
    await until(async () => (await holder.store.inspect('cut'))?.waiters === 1);
    for (const proxy of cluster.proxiesOf(follower)) proxy.blackHole();
    const toldAt = await told;
    // It is the server that is wrong, not gone.
    await new Promise<void>((resolve, reject) =>
      reader.getChildren('/', undefined, (error) => (error ? reject(error) : resolve())),
    );
    const { lock, at } = await next;
    assert.ok(toldAt < at, `told ${toldAt - at} ms after the next had been granted`);
    assert.ok(lock.fencingToken > hold.fencingToken);
    for (const proxy of cluster.proxiesOf(follower)) proxy.heal();
    assert.equal(await lock.release(), true);
  }, 120_000);

  test('a deposed leader that still accepts handshakes extends no lease', async () => {
    // The leader waits ten seconds for its silent followers, as with the sample configuration.
    const cluster = await ensemble({ proxied: true, config: ['syncLimit=20'] });
    const leader = await cluster.leader();
    const client = await connectedClient(leader.url, { sessionTimeout: SESSION, spinDelay: 10 });
    cleanUps.push(() => client.close());
    const [own, passed, others] = await Promise.all([
      engine(only(leader)),
      engine({ client }),
      engine(allBut(leader, cluster)),
    ]);
    const holds = [await take(own.store, 'own'), await take(passed.store, 'passed')];
    let handshakes = 0;
    client.on('connected', () => (handshakes += 1));

    for (const proxy of cluster.proxiesOf(leader)) proxy.cutClients();

    const limit = leaseDeadline(performance.now(), SESSION);
    let latest = -Infinity;
    await until(() => {
      latest = Math.max(latest, ...holds.map(({ validUntil }) => validUntil));
      return latest > limit || (handshakes > 0 && holds.every(({ validUntil }) => validUntil === -Infinity));
    });
    assert.ok(latest <= limit, `a lease was extended by ${latest - limit} ms`);
    const next = await others.acquire('own', { wait: 30_000 });
    assert.ok(next.fencingToken > holds[0]!.fence!);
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

function only({ url }: ZookeeperServer): ZookeeperStoreOptions {
  return { connectionString: url, sessionTimeout: SESSION };
}

function allBut(excluded: ZookeeperServer, { members }: ZookeeperCluster): ZookeeperStoreOptions {
  const urls = members.filter((member) => member !== excluded).map(({ url }) => url);
  return { connectionString: urls.join(','), sessionTimeout: SESSION };
}

async function engine(source: ZookeeperStoreOptions): Promise<TestEngine> {
  const started = new TestEngine(
    zookeeperStore({ ...source, root: '/faults', tickTime: TICK_TIME, commandTimeout: '5s' }),
  );
  cleanUps.push(() => started.close());
  await started.engine.open();
  return started;
}

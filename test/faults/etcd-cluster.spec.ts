import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, describe, expect, test } from '@jest/globals';
import type { LockEngine } from '../../lib/core/engine/lock.engine.js';
import { etcdStore } from '../../lib/stores/etcd/index.js';
import { Chaos, type Fault } from '../support/workers/chaos.js';
import { assertSound, describeRun } from '../support/workers/chaos-report.js';
import { EtcdCluster } from '../support/servers/etcd-cluster.js';
import { FaultRun } from '../support/workers/fault-run.js';
import { until } from '../support/time.js';
import { say } from '../support/workers/say.js';
import { faultDuration, faultSeed } from '../support/workers/seeded-random.js';
import { TcpProxy } from '../support/servers/tcp-proxy.js';
import { TestEngine } from '../support/test-engine.js';

const cluster = await EtcdCluster.start();
const proxies = await Promise.all(cluster.members.map(({ port }) => TcpProxy.start(port)));
const proxied = proxies.map(({ port }) => `http://127.0.0.1:${port}`);
const seed = faultSeed();
const DURATION = faultDuration(0);
const SESSION = 3_000;
const runs: FaultRun[] = [];
const engines: LockEngine[] = [];
const options = {
  keys: ['stock:1', 'stock:2', 'stock:3'],
  callers: 10,
  // The shortest lease that these servers grant.
  ttl: 1_000,
  wait: 5_000,
  hold: [0, 20],
  longHolds: 0.02,
  pause: 10,
} as const;

afterEach(async () => {
  for (const member of cluster.members) member.resume();
  for (const proxy of proxies) proxy.heal();
  await Promise.all(runs.splice(0).map((run) => run.end()));
  await Promise.all(engines.splice(0).map((engine) => engine.close(0)));
});
afterAll(async () => {
  await Promise.all(proxies.map((proxy) => proxy.stop()));
  await cluster.stop();
});

/** What can happen to a cluster. Each resolves when it is over. */
const faults: Record<string, Fault> = {
  'the leader is killed': async (chaos) => {
    const leader = await cluster.leader();
    await leader.kill();
    await sleep(chaos.part(1, 3));
    await leader.run();
  },
  'the leader is stopped for longer than a session, and killed': async (chaos) => {
    const leader = await cluster.leader();
    await leader.pause();
    await sleep(chaos.part(1.5, 4));
    await leader.kill();
    await leader.run();
  },
  'the leader is stopped for a moment': async (chaos) => {
    const leader = await cluster.leader();
    await leader.pause();
    await sleep(chaos.part(0.2, 0.5));
    leader.resume();
  },
  'the majority is stopped for longer than a session': async (chaos) => {
    const [leader, other] = [await cluster.leader(), chaos.random.pick(cluster.members)];
    await Promise.all([leader.pause(), other.pause()]);
    await sleep(chaos.part(1.5, 3));
    for (const member of [leader, other]) member.resume();
  },
  'all clients are cut off for longer than a session, and deliver late': async (chaos) => {
    for (const proxy of proxies) proxy.blackHole();
    await sleep(chaos.part(1.2, 2.5));
    for (const proxy of proxies) proxy.heal();
  },
};

describe('etcd, three members', () => {
  test(
    'four processes with ten waiters each go on over whatever happens to the leader, the majority and the network',
    async () => {
      const chaos = await start();
      const end = performance.now() + DURATION;
      do {
        for (const [name, cause] of Object.entries(faults)) await suffer(chaos, name, cause);
      } while (performance.now() < end);
      const reports = await chaos.run.stop();
      assertSound(chaos, 'etcd', seed, reports, 200);
    },
    DURATION + 180_000,
  );

  test('tokens increase and all processes recover when a replaced leader resumes', async () => {
    const chaos = await start();
    await suffer(chaos, 'the leader is stopped for longer than a session, and goes on', async () => {
      const leader = await cluster.leader();
      await leader.pause();
      await sleep(chaos.part(1.5, 4));
      leader.resume();
    });
    const reports = await chaos.run.stop();
    const report = chaos.run.check();
    describeRun(chaos, 'etcd', seed, reports, report);
    // Before 3.5.13 such a leader revokes live sessions. Holds may then overlap until the holder is notified, and only fencing protects.
    assert.deepEqual(report.fenceViolations, []);
    assert.deepEqual(chaos.run.failures(), []);
  }, 60_000);

  test('the lock of a killed process becomes free, but not before its session expires', async () => {
    const run = new FaultRun({ etcd: cluster.urls });
    runs.push(run);
    const [worker] = await run.start();
    const requestedAt = performance.now();
    await worker!.acquire('killed', SESSION);
    await run.kill(worker!);
    const hold = await engineOf(cluster.urls).acquire('killed', { wait: 20_000 });
    expect(performance.now() - requestedAt).toBeGreaterThanOrEqual(SESSION);
    expect(await hold.release()).toBe(true);
  }, 30_000);

  test('a holder that is cut off from all members is notified before the next can be granted', async () => {
    const [cutOff, next] = [engineOf(proxied), engineOf(cluster.urls)];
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
});

async function start(): Promise<Chaos> {
  const run = new FaultRun({ etcd: proxied });
  runs.push(run);
  await run.start(4, options);
  await run.untilAllAcquire(10);
  return new Chaos(run, options, seed);
}

/** Has something go wrong, and waits until all processes hold locks again. */
async function suffer(chaos: Chaos, name: string, cause: Fault): Promise<void> {
  await cause(chaos);
  chaos.caused.push(name);
  const over = performance.now();
  await chaos.run.untilAllAcquire(10);
  say(`etcd: ${name}; all work again ${Math.round(performance.now() - over)} ms after its end`);
}

function engineOf(hosts: readonly string[]): TestEngine {
  const engine = new TestEngine(etcdStore({ hosts, prefix: 'faults' }));
  engines.push(engine.engine);
  return engine;
}

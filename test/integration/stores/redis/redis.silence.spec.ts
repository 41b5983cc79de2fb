import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, it } from '@jest/globals';
import { redlockStore } from '../../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../../lib/stores/redis/store/index.js';
import { RELEASE_CHANNELS } from '../../../support/stores/redis/channels.js';
import { clientFamily } from '../../../support/stores/redis/redis-clients.js';
import { RedisClusterFixture } from '../../../support/stores/redis/redis-cluster-fixture.js';
import { RedisCluster } from '../../../../tools/servers/redis/redis-cluster.js';
import { NEVER, newOwner, request, take } from '../../../support/stores/requests.js';
import type { RedlockTestNode } from '../../../support/stores/redis/redlock-backend.js';
import { nodeFaults, outcomeOf, RedlockFixture } from '../../../support/stores/redis/redlock-fixture.js';
import { TestEngine } from '../../../support/test-engine.js';
import { until } from '../../../support/time.js';

const SILENCE_MS = 15_000;
const ARRIVAL_INTERVAL_MS = 25;
const TIMEOUT = 1_500;

const fixture = new RedlockFixture();
afterEach(async () => {
  expect(await fixture.end()).toEqual([]);
});

/** Returns every command that the node executes from now on, including those of scripts. */
async function monitor(node: RedlockTestNode): Promise<string[]> {
  const commands: string[] = [];
  const connection = await fixture.peek(node).monitor();
  connection.on('monitor', (_: string, args: string[]) => commands.push(args.join(' ')));
  fixture.onEnd(() => connection.disconnect());
  return commands;
}

/** Starts calls at a fixed rate, whether or not earlier ones have ended, and waits for all of them. */
async function arrivals(duration: number, call: (index: number) => Promise<unknown>): Promise<void> {
  const calls: Promise<unknown>[] = [];
  const timer = setInterval(() => calls.push(call(calls.length)), ARRIVAL_INTERVAL_MS);
  await sleep(duration);
  clearInterval(timer);
  await Promise.all(calls);
}

/** Opens each kind of store on one server. */
async function startProcess(node: RedlockTestNode, family?: string) {
  const user = family === undefined ? undefined : await clientFamily(family).connect({ url: node.url });
  fixture.onEnd(() => user?.close());
  const source = { ...(user ? { client: user.client } : { url: node.url }), commandTimeout: TIMEOUT };
  const nodes = user ? { clients: [user.client] } : { urls: [node.url] };
  const engines = [redisStore(source), redlockStore({ ...nodes, nodeTimeout: TIMEOUT })].map(
    (store) => new TestEngine(store),
  );
  const records = redisRecords(source);
  fixture.onEnd(() => Promise.all([records.close(), ...engines.map((engine) => engine.close())]));
  await Promise.all([records.open(), ...engines.map(({ engine }) => engine.open())]);
  // Their first renewal is due during the silence.
  const holds = await Promise.all(engines.map((engine) => engine.acquire('held', { ttl: 45_000 })));

  const call = async (key: string, wait = 200): Promise<boolean[]> => {
    const outcomes = await Promise.all([
      ...engines.map((engine) => outcomeOf<unknown>(engine.acquire(key, { wait }).then((hold) => hold.release()))),
      outcomeOf(records.acquire(key, newOwner(), 'fingerprint', NEVER)),
    ]);
    return outcomes.map(({ error }) => error === undefined);
  };
  return { node, holds, call, commands: await monitor(node) };
}

describe.each(['stopped', 'black-holed'])('while calls keep arriving and the server is %s', (name) => {
  it('nothing is sent after the first timeout, connections are bounded, and the stores recover', async () => {
    const fault = nodeFaults[name]!;
    const { nodes } = await fixture.backend(3);
    const families = [undefined, 'ioredis6', 'redis6'];
    const processes = await Promise.all(nodes.map((node, index) => startProcess(node, families[index])));
    const callAll = async (key: string, wait?: number) =>
      (await Promise.all(processes.map(({ call }) => call(key, wait)))).flat();
    const connections = nodes.map(() => 0);

    for (const node of nodes) await fault.begin(node);
    expect(await callAll('first', 2 * TIMEOUT)).not.toContain(true);
    await arrivals(SILENCE_MS - 2 * TIMEOUT, async (index) => {
      nodes.forEach(({ proxy }, at) => (connections[at] = Math.max(connections[at]!, proxy.connections)));
      await callAll(`gone-${index}`);
    });
    for (const node of nodes) await fault.end(node);

    let attempt = 0;
    await until(async () => !(await callAll(`healed-${(attempt += 1)}`, 5_000)).includes(false));
    for (const { commands, holds } of processes) {
      await until(() => commands.filter((command) => /^PEXPIRE \{?lock::held/.test(command)).length >= 2);
      expect(holds.map((hold) => hold.checkHeld())).toEqual([true, true]);
      expect(commands.filter((command) => /^H?SET \S*gone-/.test(command)).length).toBe(0);
    }
    // Each store has a connection for requests and one to replace it. The lock stores also have a subscriber.
    families.forEach((family, at) => expect(connections[at]! - (family ? 1 : 0)).toBeLessThanOrEqual(8));
  });
});

it.each(['ioredis6', 'redis6'] as const)('a silent master does not suspend the other masters of %s', async (family) => {
  const cluster = await RedisCluster.start();
  const processes = new RedisClusterFixture(cluster, family);
  fixture.onEnd(() => processes.end().then(() => cluster.stop()));
  const store = await processes.open({ commandTimeout: TIMEOUT });
  const masterOf = (key: string) => cluster.masterOf(processes.lockName(key));
  const silent = await masterOf('silent');
  let other = 0;
  while ((await masterOf(`other-${other}`)) === silent) other += 1;

  silent.proxy.blackHole();
  await expect(store.inspect('silent')).rejects.toThrow(/did not reply/);
  await expect(store.inspect('silent')).rejects.toThrow(/has not replied since a request timed out/);
  await take(store, `other-${other}`);
  silent.proxy.heal();
  await until(async () => (await outcomeOf(store.inspect('silent'))).error === undefined);
});

it('a silent node of Redlock receives no subscriptions after the first has timed out', async () => {
  const { nodes, urls } = await fixture.backend(3);
  const [holder, waiter] = await Promise.all([fixture.open({ urls }), fixture.open({ urls })]);
  const third = nodes[2]!;
  const commands = await monitor(third);
  const contend = async (key: string): Promise<void> => {
    const hold = await take(holder, key);
    const asked = request(key, { wait: true });
    const waiting = waiter.acquire(asked);
    await until(() => asked.statuses.length > 0);
    await hold.release();
    const result = await waiting;
    if (result.acquired) await result.hold.release();
  };

  await third.server.pause();
  await arrivals(4 * TIMEOUT, (index) => contend(`early-${index}`));
  await arrivals(TIMEOUT, (index) => contend(`gone-${index}`));
  // A channel stays subscribed for a second after its last waiter.
  await until(async () => (await fixture.peek(nodes[0]!).pubsub('CHANNELS', RELEASE_CHANNELS)).length === 0);
  third.server.resume();

  await until(async () => {
    await contend('healed');
    return commands.some((command) => /^subscribe .*healed/i.test(command));
  });
  expect(commands.filter((command) => /^subscribe .*gone-/i.test(command)).length).toBe(0);
});

it('an acquisition that timed out while it waited for a silent server needs no clean-up', async () => {
  const [node] = (await fixture.backend(3)).nodes as [RedlockTestNode];
  const source = { url: node.url, commandTimeout: TIMEOUT };
  const [store, records] = [redisStore(source), redisRecords(source)];
  fixture.onEnd(() => Promise.all([store.close(), records.close()]));
  await Promise.all([store.open(), records.open()]);
  const acquireBoth = () =>
    Promise.allSettled([store.acquire(request('k')), records.acquire('k', newOwner(), 'fingerprint', NEVER)]);

  await node.server.pause();
  const [sent, queued] = [await acquireBoth(), await acquireBoth()];
  node.server.resume();

  expect(sent).toMatchObject([{ reason: { unsent: false } }, { reason: { unsent: false } }]);
  expect(queued).toMatchObject([{ reason: { unsent: true } }, { reason: { unsent: true } }]);
});

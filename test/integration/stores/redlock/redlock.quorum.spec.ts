import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, it } from '@jest/globals';
import type { AcquireResult, LockStore } from '../../../../lib/core/contract/index.js';
import { voteScript, withdrawScript } from '../../../../lib/stores/redis/redlock/redlock-scripts.js';
import { RELEASE_CHANNELS } from '../../../support/stores/redis/channels.js';
import { documentedAcl } from '../../../support/stores/redis/hosted-redis.js';
import { clientFamilies } from '../../../support/stores/redis/redis-clients.js';
import { NEVER, newOwner, request, take } from '../../../support/stores/requests.js';
import type { RedlockBackend, RedlockTestNode } from '../../../support/stores/redis/redlock-backend.js';
import {
  allFree,
  NODE_TIMEOUT,
  nodeFaults,
  outcomeOf,
  RedlockFixture,
  untilAllVote,
} from '../../../support/stores/redis/redlock-fixture.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { block, nextTurn, until } from '../../../support/time.js';
import { faultSeed, SeededRandom } from '../../../support/workers/seeded-random.js';

const fixture = new RedlockFixture();
afterEach(async () => {
  expect(await fixture.end()).toEqual([]);
});

const each = async (nodes: readonly RedlockTestNode[], act: (node: RedlockTestNode) => unknown): Promise<void> => {
  await Promise.all(nodes.map(act));
};

/** Acquires, renews, refuses and releases a key, and wakes a waiter by push. */
async function works(a: LockStore, b: LockStore, key: string): Promise<void> {
  const taken = await outcomeOf(take(a, key, { ttl: NEVER }));
  expect(taken.error).toBeUndefined();
  const hold = taken.value!;
  const renewed = await outcomeOf(a.renew!([{ hold, ttl: NEVER }]));
  expect(renewed).toMatchObject({ value: ['renewed'] });
  const refused = await outcomeOf(b.acquire(request(key)));
  expect(refused.value).toMatchObject({ acquired: false });
  const asked = request(key, { wait: true });
  const waiting = outcomeOf(b.acquire(asked));
  // A waiter retries once it has subscribed. After that, only a message wakes it.
  await until(() => asked.statuses.length > 1);
  expect(asked.statuses).toEqual(asked.statuses.map(() => expect.objectContaining({ kind: 'contended' })));
  const released = await outcomeOf(hold.release());
  expect(released).toMatchObject({ value: true });
  const next = await outcomeOf(waiting);
  expect(next.value!.value).toMatchObject({ acquired: true });
  const holdOfNext = (next.value!.value as AcquireResult & { acquired: true }).hold;
  expect((await b.inspect(key))?.owner).toBe(holdOfNext.owner);
  expect(await holdOfNext.release()).toBe(true);
}

describe.each([
  [3, 1, Object.keys(nodeFaults)],
  [5, 2, ['killed']],
])('%i nodes', (count, minority, faults) => {
  it.each(faults)('keep locking with a minority %s, and use those nodes again after they recover', async (name) => {
    const fault = nodeFaults[name]!;
    const backend = await fixture.backend(count);
    const options = { urls: backend.urls, pollInterval: NEVER };
    const [a, b] = await Promise.all([fixture.open(options), fixture.open(options)]);
    const before = await take(a, 'before', { ttl: NEVER });
    const gone = backend.nodes.slice(-minority);
    await each(gone, fault.begin);
    for (let round = 0; round < 3; round += 1) await works(a, b, `away-${round}`);
    expect(await before.release()).toBe(true);
    await each(gone, fault.end);
    const peeks = backend.nodes.map((node) => fixture.peek(node));
    // Votes that the nodes granted before or during the fault are withdrawn.
    await Promise.all(['before', 'away-0', 'away-1', 'away-2'].map((key) => allFree(peeks, `lock::${key}`)));
    await untilAllVote(a, peeks);
  });

  it.each(faults)('are unavailable with a majority %s, and recover', async (name) => {
    const fault = nodeFaults[name]!;
    const backend = await fixture.backend(count);
    const options = { urls: backend.urls };
    const [engine, other] = await Promise.all([fixture.engine(options), fixture.engine(options)]);
    const hold = await engine.acquire('held', { ttl: 20_000 });
    const gone = backend.nodes.slice(0, minority + 1);
    await each(gone, fault.begin);
    for (const wait of [0, NODE_TIMEOUT + 500]) {
      const start = performance.now();
      const { error } = await outcomeOf(engine.acquire('other', { wait }));
      expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', detail: expect.stringContaining('no quorum') });
      // Measured from before the call, so that a stall right after it cannot shorten the result.
      expect(performance.now() - start).toBeGreaterThanOrEqual(wait - 5);
    }
    // The key is held, but without a quorum the store must report an outage rather than contention.
    expect((await outcomeOf(other.acquire('held', { wait: 0 }))).error).toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    expect(hold.checkHeld()).toBe(true);
    await each(gone, fault.end);
    const again = await outcomeOf(engine.acquire('other', { wait: 10_000 }));
    expect(again.error).toBeUndefined();
    await again.value!.release();
    // Killed servers have lost their votes.
    if (name !== 'killed') expect(await hold.release()).toBe(true);
  });
});

it('starts with a minority down, and uses those nodes once they are up', async () => {
  const backend = await fixture.backend(3);
  const third = backend.nodes[2]!;
  await third.server.kill();
  const { value: store } = await outcomeOf(fixture.open({ urls: backend.urls }));
  expect(store!.warnings).toEqual([
    expect.stringMatching(/^a node cannot vote: redis at .+\. 2 of 3 nodes are available, of which none may fail\./),
  ]);
  await (await take(store!, 'without')).release();
  await third.server.run();
  await untilAllVote(store!, [fixture.peek(third)]);
});

it('warns about a read-only node, and not when all nodes can vote', async () => {
  const { nodes, urls } = await fixture.backend(3);
  expect((await fixture.open({ urls })).warnings).toEqual([]);
  await fixture.peek(nodes[2]!).replicaof('127.0.0.1', nodes[0]!.server.port);
  expect((await fixture.open({ urls })).warnings).toEqual([expect.stringMatching(/cannot vote: .*READONLY/)]);
});

it('fails to open without a majority, and opens on a later attempt', async () => {
  const backend = await fixture.backend(3);
  await each(backend.nodes.slice(1), ({ server }) => server.kill());
  const store = fixture.store({ urls: backend.urls, connectTimeout: '2s' });
  const { error } = await outcomeOf(store.open());
  expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: true });
  await each(backend.nodes.slice(1), ({ server }) => server.run());
  await store.open();
  await take(store, 'a');
});

it('reports a transfer, a release and an inspection without a quorum as an outage, not as a lost lock', async () => {
  const backend = await fixture.backend(3);
  const store = await fixture.open({ urls: backend.urls });
  const peeks = backend.nodes.map((node) => fixture.peek(node));
  await untilAllVote(store, peeks);
  const hold = await take(store, 'k', { ttl: NEVER });
  await each(backend.nodes.slice(1), ({ proxy }) => proxy.cut());
  const outcomes = await Promise.allSettled([
    store.transfer!({ key: 'k', from: hold.owner, owner: newOwner(), label: '', ttl: NEVER }),
    hold.release(),
    store.inspect('k'),
    store.forceRelease('k'),
  ]);
  expect(outcomes).toMatchObject(outcomes.map(() => ({ reason: { message: expect.stringContaining('no quorum') } })));
});

describe('unconfirmed votes', () => {
  it('are withdrawn when a paused node resumes, before they expire', async () => {
    const backend = await fixture.backend(3);
    const store = await fixture.open({ urls: backend.urls });
    const third = backend.nodes[2]!;
    await third.server.pause();
    const hold = await take(store, 'late', { ttl: 60_000 });
    expect(await hold.release()).toBe(true);
    third.server.resume();
    await allFree([fixture.peek(third)], 'lock::late');
  });

  it('of a lost round are withdrawn after the node reconnects', async () => {
    const backend = await fixture.backend(3);
    const store = await fixture.open({ urls: backend.urls, nodeTimeout: '3s' });
    const peeks = backend.nodes.map((node) => fixture.peek(node));
    const third = backend.nodes[2]!;
    for (const client of peeks.slice(0, 2)) await client.set('lock::late', newOwner(), 'PX', 60_000);
    // The third node votes first, and its reply is lost.
    await each(backend.nodes.slice(0, 2), ({ server }) => server.pause());
    third.proxy.dropReplies();
    const asked = outcomeOf(store.acquire(request('late', { ttl: 60_000 })));
    await until(async () => (await peeks[2]!.exists('lock::late')) === 1);
    third.proxy.cut();
    await each(backend.nodes.slice(0, 2), ({ server }) => server.resume());
    expect((await asked).value).toMatchObject({ acquired: false });
    expect(await peeks[2]!.exists('lock::late')).toBe(1);
    third.proxy.heal();
    await allFree([peeks[2]!], 'lock::late');
  });

  it('are withdrawn by abandon(), which resolves once a majority has confirmed', async () => {
    const backend = await fixture.backend(3);
    const store = await fixture.open({ urls: backend.urls });
    const peeks = backend.nodes.map((node) => fixture.peek(node));
    const [, second, third] = backend.nodes;
    const { owner } = await take(store, 'abandoned', { ttl: 60_000 });
    second!.proxy.cut();
    third!.proxy.cut();
    expect((await outcomeOf(store.abandon('abandoned', owner))).error).toMatchObject({ code: 'LOCK_STORE' });
    second!.proxy.heal();
    await until(async () => !(await outcomeOf(store.abandon('abandoned', owner))).error);
    expect(await peeks[2]!.exists('lock::abandoned')).toBe(1);
    third!.proxy.heal();
    await allFree(peeks, 'lock::abandoned');
  });

  it('do not accumulate for a silent node', async () => {
    const backend = await fixture.backend(3);
    const store = await fixture.open({ urls: backend.urls });
    const third = backend.nodes[2]!;
    const peek = fixture.peek(third);
    const calls = async (): Promise<number> =>
      Number(/cmdstat_evalsha:calls=(\d+)/.exec(await peek.info('commandstats'))?.[1]);
    await untilAllVote(store, [peek]);
    await until(async () => (await peek.keys('lock::*')).length === 0);
    const before = await calls();
    await third.server.pause();
    for (let index = 0; index < 200; index += 1) await (await take(store, `key-${index}`)).release();
    await sleep(NODE_TIMEOUT);
    for (let index = 0; index < 200; index += 1) await (await take(store, `late-${index}`)).release();
    third.server.resume();
    await until(async () => (await calls()) > before && (await peek.keys('lock::*')).length === 0);
    // Of 800 requests, the node receives only those sent before the first timeout, their withdrawals, and periodic
    // probes.
    expect((await calls()) - before).toBeLessThan(100);
  });
});

describe('a delayed withdrawal', () => {
  it('does not affect the votes of a later round, and neither does a delayed vote request', async () => {
    const backend = await fixture.backend(3);
    const peek = fixture.peek(backend.nodes[0]!);
    const owner = newOwner();
    const vote = (round: number) => peek.eval(voteScript.source, 1, 'k', owner, round, `${owner}:${round}`, 10_000);
    const withdraw = (round: number) => peek.eval(withdrawScript.source, 1, 'k', owner, round, 'channel');
    expect(await vote(3)).toEqual([1]);
    expect(await withdraw(2)).toBe(0);
    expect(await vote(2)).toMatchObject([0, expect.any(Number), `${owner}:3`]);
    expect(await vote(4)).toEqual([1]);
    expect(await withdraw(4)).toBe(1);
  });

  it('cannot delete the next votes of its owner, which use a new round', async () => {
    const backend = await fixture.backend(3);
    const store = await fixture.open({ urls: backend.urls });
    const peeks = backend.nodes.map((node) => fixture.peek(node));
    const owner = newOwner();
    await each(backend.nodes, ({ server }) => server.pause());
    expect((await outcomeOf(take(store, 'k', { owner }))).error).toMatchObject({ code: 'LOCK_STORE' });
    await each(backend.nodes, ({ server }) => server.resume());
    await until(async () => Boolean((await outcomeOf(take(store, 'k', { owner }))).value));
    // A majority is enough: one node may still count as silent, and have the old vote or none.
    const votes = await Promise.all(peeks.map((peek) => peek.get('lock::k')));
    const ofNewRound = new RegExp(`^${owner}:[1-9]\\d*:host:1$`);
    expect(votes.filter((vote) => ofNewRound.test(vote ?? '')).length).toBeGreaterThan(1);
    const hold = await take(store, 'k', { owner });
    expect(await store.renew!([{ hold, ttl: 10_000 }])).toEqual(['renewed']);
    expect(await hold.release()).toBe(true);
  });
});

describe('the validity of a lock', () => {
  it('counts from the start of the request, however late the replies arrive', async () => {
    const backend = await fixture.backend(3);
    const store = await fixture.open({ urls: backend.urls, nodeTimeout: '5s' });
    const slowly = async <T>(ask: () => Promise<T>): Promise<{ asked: number; reply: T }> => {
      await each(backend.nodes, ({ server }) => server.pause());
      const reply = ask();
      // Read after the request has started, so that a stall cannot make the bound too early.
      await nextTurn();
      const asked = performance.now();
      await sleep(400);
      await each(backend.nodes, ({ server }) => server.resume());
      return { asked, reply: await reply };
    };
    const won = await slowly(() => take(store, 'slow'));
    expect(won.reply.validUntil).toBeLessThan(won.asked + 10_000);
    const renewed = await slowly(() => store.renew!([{ hold: won.reply, ttl: 10_000 }]));
    expect(renewed.reply).toEqual(['renewed']);
    expect(won.reply.validUntil).toBeLessThan(renewed.asked + 10_000);
  });

  it('has expired when the replies take longer than the ttl, which is reported as unavailable', async () => {
    const backend = await fixture.backend(3);
    const store = await fixture.open({ urls: backend.urls, nodeTimeout: NEVER });
    await each(backend.nodes, ({ server }) => server.pause());
    const asked = outcomeOf(store.acquire(request('slow', { ttl: 1_000 })));
    const { error } = await asked;
    expect(error).toMatchObject({ code: 'LOCK_STORE' });
    await each(backend.nodes, ({ server }) => server.resume());
  });

  it('has expired when the process was blocked for the ttl, although all nodes have voted', async () => {
    const backend = await fixture.backend(3);
    const store = await fixture.open({ urls: backend.directUrls });
    await untilAllVote(
      store,
      backend.nodes.map((node) => fixture.peek(node)),
    );
    const asked = store.acquire(request('blocked', { ttl: 300 }));
    block(400);
    await expect(asked).rejects.toMatchObject({ code: 'LOCK_STORE' });
  });

  it('continues when a renewal gets too few replies', async () => {
    const backend = await fixture.backend(3);
    const store = await fixture.open({ urls: backend.urls });
    const hold = await take(store, 'k', { ttl: NEVER });
    const majority = backend.nodes.slice(1);
    await each(majority, ({ server }) => server.pause());
    expect(await store.renew!([{ hold, ttl: NEVER }])).toEqual(['unknown']);
    await each(majority, ({ server }) => server.resume());
    await until(() => store.inspect('k').then(Boolean, () => false));
    expect(await store.renew!([{ hold, ttl: NEVER }])).toEqual(['renewed']);
  });

  it('is not shortened for its holder by a renewal that only some nodes have received', async () => {
    const backend = await fixture.backend(3);
    const store = await fixture.open({ urls: backend.urls });
    const hold = await take(store, 'k', { ttl: 20_000 });
    await each(backend.nodes.slice(1), ({ proxy }) => proxy.cut());
    expect(await store.renew!([{ hold, ttl: 1_000 }])).toEqual(['unknown']);
    expect(hold.validUntil).toBeLessThan(performance.now() + 1_000);
  });
});

describe('a split vote', () => {
  /**
   * Starts one contender for each running node, with that node's vote and no reply from the others yet.
   * @param down the number of nodes that are down
   */
  async function split(wait: boolean, down = 0) {
    const backend = await fixture.backend(3);
    const alive = backend.nodes.slice(down);
    const peeks = alive.map((node) => fixture.peek(node));
    const callers = await Promise.all(
      alive.map(async (_, index) => {
        const own = index + down;
        const proxies = await Promise.all(backend.nodes.map(({ server }) => TcpProxy.start(server.port)));
        fixture.onEnd(() => Promise.all(proxies.map((proxy) => proxy.stop())));
        const urls = proxies.map(({ port }) => `redis://127.0.0.1:${port}`);
        const store = await fixture.open({ urls, nodeTimeout: '2s', pollInterval: NEVER });
        proxies.forEach((proxy, node) => node !== own && proxy.blackHole());
        return { store, heal: () => proxies.forEach((proxy) => proxy.heal()) };
      }),
    );
    await Promise.all(backend.nodes.slice(0, down).map(({ server }) => server.kill()));
    const results = callers.map(({ store }) => store.acquire(request('k', { wait, ttl: NEVER })));
    await until(async () => {
      const owners = await Promise.all(peeks.map((client) => client.get('lock::k')));
      return owners.every(Boolean) && new Set(owners).size === alive.length;
    });
    callers.forEach(({ heal }) => heal());
    return { results, peeks };
  }

  it('between three owners is won by one of them, and then by the others in turn', async () => {
    const { results, peeks } = await split(true);
    await Promise.all(
      results.map(async (result) => {
        const { hold } = (await result) as AcquireResult & { acquired: true };
        expect(await hold.release()).toBe(true);
      }),
    );
    await allFree(peeks, 'lock::k');
  });

  it.each([
    ['three who do not wait', 0],
    ['two who do not wait, while the third node is down,', 1],
  ])('of %s goes to exactly one of them, and leaves no votes of the others', async (_, down) => {
    const { results, peeks } = await split(false, down);
    const won = (await Promise.all(results)).flatMap((result) => (result.acquired ? [result.hold] : []));
    expect(won).toHaveLength(1);
    await until(async () => {
      const owners = (await Promise.all(peeks.map((client) => client.get('lock::k')))).filter(
        (owner) => owner !== null,
      );
      return owners.every((owner) => owner.startsWith(won[0]!.owner));
    });
    expect(await won[0]!.release()).toBe(true);
  });
});

it('never grants a key twice under random faults of a minority and of the connections', async () => {
  const backend = await fixture.backend(3);
  const options = { urls: backend.urls, nodeTimeout: '100ms', connectTimeout: '20s' };
  const engines = await Promise.all([1, 2, 3, 4].map(() => fixture.engine(options)));
  const keys = ['a', 'b'];
  const holders = new Map<string, { until: number }>();
  const seed = faultSeed();
  // The number of holds depends on timing, and must not change the sequence of faults.
  const [faultTimes, holdTimes] = [new SeededRandom(seed), new SeededRandom(seed + 1)];
  let holds = 0;
  const overlaps: string[] = [];
  let over = false;
  const work = engines.flatMap((engine) =>
    [...keys, ...keys].map(async (key) => {
      while (!over) {
        const { value: hold } = await outcomeOf(engine.acquire(key, { ttl: 1_000, wait: 3_000 }));
        if (hold === undefined) continue;
        if (hold.checkHeld()) {
          holds += 1;
          // All contenders share this process, so none runs between reading the clock and checking the holders.
          const before = holders.get(key);
          if (before !== undefined && before.until > performance.now()) overlaps.push(key);
          const self = { until: performance.now() + hold.remaining() };
          holders.set(key, self);
          const end = performance.now() + holdTimes.between(0, 10);
          while (performance.now() < end && hold.checkHeld()) {
            self.until = performance.now() + hold.remaining();
            await sleep(1);
          }
          if (holders.get(key) === self) holders.delete(key);
        }
        await outcomeOf(hold.release());
      }
    }),
  );
  const faults = Object.entries(nodeFaults).filter(([name]) => name !== 'killed');
  for (let round = 0; round < 6; round += 1) {
    const node = backend.nodes[round % 3]!;
    const [, fault] = faults[round % faults.length]!;
    await fault.begin(node);
    await sleep(faultTimes.between(150, 450));
    if (round % 3 === 0) node.proxy.cut({ refuse: false });
    await fault.end(node);
    await sleep(faultTimes.between(0, 200));
  }
  await until(() => holds > 200).finally(() => (over = true));
  await Promise.all(work);
  expect({ seed, overlaps }).toEqual({ seed, overlaps: [] });
}, 60_000);

describe('a server that is in the list twice', () => {
  it('is refused at start-up', async () => {
    const backend = await fixture.backend(2);
    const second = await TcpProxy.start(backend.nodes[0]!.server.port);
    fixture.onEnd(() => second.stop());
    const store = fixture.store({ urls: [...backend.urls, `redis://127.0.0.1:${second.port}`] });
    expect((await outcomeOf(store.open())).error).toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringContaining('are the same server'),
    });
  });

  it('has only one vote, even if its second address becomes reachable later', async () => {
    const backend = await fixture.backend(2);
    const [first, other] = backend.nodes;
    const second = await TcpProxy.start(first!.server.port);
    fixture.onEnd(() => second.stop());
    second.cut();
    const store = await fixture.open({ urls: [...backend.urls, `redis://127.0.0.1:${second.port}`] });
    second.heal();
    other!.proxy.cut();
    // Requests repeat the start-up check of the second address, which identifies the server.
    await until(async () => String((await outcomeOf(store.inspect('k'))).error).includes('are the same server'));
    expect((await outcomeOf(store.acquire(request('k')))).error).toMatchObject({ code: 'LOCK_STORE' });
  });
});

describe.each(clientFamilies.map((family) => [family.name, family] as const))('clients of %s', (_, family) => {
  it('stay open and unchanged, even after a node outage', async () => {
    const backend = await fixture.backend(3);
    const users = await Promise.all(backend.urls.map((url) => family.connect({ url })));
    fixture.onEnd(() => users.forEach((user) => user.close()));
    const listeners = () =>
      users.map(({ client }) =>
        ['ready', 'end', 'error', 'close'].map((name) =>
          (client as unknown as { listenerCount(name: string): number }).listenerCount(name),
        ),
      );
    const before = listeners();
    const store = await fixture.open({ clients: users.map(({ client }) => client), pollInterval: NEVER });
    const hold = await take(store, 'k');
    await backend.nodes[2]!.server.pause();
    await hold.release();
    const next = await take(store, 'k');
    let refusals = 0;
    const waiting = take(store, 'k', { wait: true, onStatus: () => (refusals += 1) });
    await until(() => refusals > 1);
    backend.nodes[2]!.server.resume();
    await next.release();
    await (await waiting).release();
    backend.nodes[1]!.proxy.cut({ refuse: false });
    await until(async () => Boolean((await outcomeOf(take(store, 'other'))).value));
    await until(() => JSON.stringify(listeners()) === JSON.stringify(before));
    await store.close();
    for (const user of users) expect(await user.send('PING')).toBe('PONG');
    await until(() => backend.nodes.every(({ proxy }) => proxy.connections === 1));
  });
});

describe('release messages', () => {
  it('wake a waiter even after a reconnect, and are unsubscribed when no waiter is left', async () => {
    const backend = await fixture.backend(3);
    const options = { urls: backend.urls, pollInterval: NEVER };
    // The store reports a brief outage and does not retry; that is the engine's job.
    const [a, b] = await Promise.all([fixture.open(options), fixture.engine(options)]);
    const peeks = backend.nodes.map((node) => fixture.peek(node));
    const channels = async () =>
      (await Promise.all(peeks.map((peek) => peek.pubsub('CHANNELS', RELEASE_CHANNELS)))).flat().length;
    await until(async () => (await channels()) === 0);
    const hold = await take(a, 'k', { ttl: NEVER });
    const waiting = b.acquire('k', { wait: NEVER });
    await until(async () => (await channels()) === peeks.length);
    for (const peek of peeks) await peek.config('RESETSTAT');
    backend.nodes.forEach(({ proxy }) => proxy.cut({ refuse: false }));
    for (const peek of peeks) await until(async () => (await peek.info('commandstats')).includes('cmdstat_subscribe'));
    await until(async () => (await channels()) === peeks.length);
    await until(() => a.inspect('k').then(Boolean, () => false));
    expect(await hold.release()).toBe(true);
    const next = await waiting;
    expect(await next.release()).toBe(true);
    await until(async () => (await channels()) === 0);
  });
});

describe('a busy key', () => {
  it('is not monopolized by a process that requests it again right after each release', async () => {
    const backend = await fixture.backend(3);
    const stores = await Promise.all([1, 2, 3].map(() => fixture.open({ urls: backend.urls, pollInterval: NEVER })));
    const turns = [0, 0, 0];
    const total = (): number => turns.reduce((sum, each) => sum + each);
    await Promise.all(
      stores.map(async (store, index) => {
        while (total() < 60) {
          const hold = await take(store, 'k', { wait: true });
          turns[index]! += 1;
          await sleep(5);
          // Like the engine with local waiters, send the next request right behind the release.
          void hold.release();
        }
      }),
    );
    for (const each of turns) expect(each).toBeGreaterThanOrEqual(10);
  });
});

describe('permissions', () => {
  const rights = documentedAcl('redlock').join(' ');

  const allow = (backend: RedlockBackend, granted: string) =>
    each(backend.nodes, async (node) => {
      await fixture
        .peek(node)
        .call('ACL', 'SETUSER', 'app', 'on', '>secret', 'resetkeys', 'resetchannels', ...granted.split(' '));
    });
  const asApp = (backend: RedlockBackend) => backend.urls.map((url) => url.replace('redis://', 'redis://app:secret@'));

  it('listed in the documentation are sufficient', async () => {
    const backend = await fixture.backend(3);
    await allow(backend, rights);
    const options = { urls: asApp(backend), pollInterval: NEVER };
    const [a, b] = await Promise.all([fixture.open(options), fixture.open(options)]);
    await works(a, b, 'k');
    expect(await a.forceRelease('k')).toBe(false);
  });

  it.each(['+evalsha', '+get', '+set', '+del', '+pexpire', '+pttl'])(
    'without %s are refused at start-up',
    async (right) => {
      const backend = await fixture.backend(3);
      await allow(backend, rights.replace(right, ''));
      // ioredis would print a warning of its own.
      const options = { enableReadyCheck: false };
      const { error } = await outcomeOf(fixture.store({ urls: asApp(backend), options }).open());
      expect(error).toMatchObject({ retryable: false });
      expect(error!.message).toMatch(/NOPERM|permissions|can't run/i);
      expect(error!.message).not.toContain('secret');
    },
  );
});

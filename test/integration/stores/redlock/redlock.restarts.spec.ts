import { afterEach, describe, expect, it, jest } from '@jest/globals';
import type { Redis } from 'ioredis';
import { NEVER, newOwner, take } from '../../../support/stores/requests.js';
import { allFree, RedlockFixture, untilAllVote } from '../../../support/stores/redis/redlock-fixture.js';
import { Gate, until } from '../../../support/time.js';

const NAME = 'lock::key';

const fixture = new RedlockFixture();
afterEach(async () => {
  expect(await fixture.end()).toEqual([]);
});

it('a lock survives when the nodes restart one at a time without their data', async () => {
  const { nodes, urls } = await fixture.backend(3);
  const peeks = nodes.map((node) => fixture.peek(node));
  const [holder, other] = await Promise.all([fixture.engine({ urls }), fixture.engine({ urls })]);
  await untilAllVote(holder.store, peeks);
  const hold = await holder.acquire('key', { ttl: 7_500 });
  const renewals = jest.spyOn(holder.store, 'renew');
  for (const [index, node] of nodes.entries()) {
    await node.server.restart();
    await untilAllVote(holder.store, peeks);
    // Not always at the next renewal: one that the restart has cut off delays the retake until its timeout.
    await until(async () => !hold.checkHeld() || (await peeks[index]!.exists(NAME)) === 1);
    // The retake has been confirmed when the renewal after it begins.
    renewals.mockClear();
    await until(() => !hold.checkHeld() || renewals.mock.calls.length > 0);
    expect({ index, held: hold.checkHeld() }).toEqual({ index, held: true });
  }
  await expect(other.acquire('key', { wait: 0 })).rejects.toMatchObject({ key: 'key', holder: 'test' });
  expect(await hold.release()).toBe(true);
});

describe('a holder without the vote of the third node', () => {
  async function setUp() {
    const { nodes, urls } = await fixture.backend(3);
    const peeks = nodes.map((node) => fixture.peek(node));
    const duplicates = peeks.map((peek) => jest.spyOn(peek, 'duplicate'));
    const store = await fixture.open({ clients: peeks, nodeTimeout: NEVER });
    /** The store's connections for requests. */
    const clients = duplicates.map(({ mock }) => mock.results[0]!.value as Redis);
    const [first, second, third] = peeks as [Redis, Redis, Redis];
    await untilAllVote(store, peeks);
    // Unlike a restart, this leaves the holder with a refusal on record, so that a release could skip the node.
    await third.set(NAME, 'another owner');
    const hold = await take(store, 'key', { ttl: NEVER });
    await store.inspect('key');
    await clients[2]!.del(NAME);
    const renew = async () => (await store.renew!([{ hold, ttl: NEVER }]))[0];
    /** Resolves when the replies in flight, and the requests that they cause, have been processed. */
    const settle = async (): Promise<void> => {
      for (let trip = 0; trip < 5; trip += 1) await Promise.all(clients.map((client) => client.ping()));
    };
    return { nodes, urls, peeks, first, second, third, client: clients[2]!, store, hold, renew, settle };
  }

  /** Delays the next request that matches on its way to the node, or its reply. Later requests keep their order. */
  function delay(client: Redis, what: 'request' | 'reply', matches: (args: string) => boolean): Gate {
    const gate = new Gate();
    const send = client.sendCommand.bind(client);
    let isClosed = false;
    jest.spyOn(client, 'sendCommand').mockImplementation((command) => {
      isClosed ||= matches(command.args.join(' '));
      if (!isClosed) return send(command);
      if (what === 'request') return gate.pass().then(() => send(command));
      return (send(command) as Promise<unknown>).finally(() => gate.pass());
    });
    return gate;
  }
  const isVote = (args: string): boolean => args.includes(':host:1');

  it('retakes it at a renewal, and releases it with the others', async () => {
    const { peeks, third, hold, renew, settle } = await setUp();
    expect(await renew()).toBe('renewed');
    await settle();
    expect(await third.get(NAME)).toBe(`${hold.owner}:0:host:1`);
    expect(await hold.release()).toBe(true);
    await allFree(peeks, NAME);
  });

  it('leaves it to another owner that has it', async () => {
    const { third, renew, settle } = await setUp();
    await third.set(NAME, 'another owner');
    expect(await renew()).toBe('renewed');
    await settle();
    expect(await third.get(NAME)).toBe('another owner');
  });

  it('does not retake it without a majority', async () => {
    const { second, third, renew, settle } = await setUp();
    await second.del(NAME);
    expect(await renew()).toBe('lost');
    await settle();
    expect([await second.exists(NAME), await third.exists(NAME)]).toEqual([0, 0]);
  });

  it.each(['release', 'abandon', 'transfer'] as const)('does not retake it after %s()', async (end) => {
    const { third, client, store, hold, renew, settle } = await setUp();
    const gate = delay(client, 'reply', () => true);
    expect(await renew()).toBe('renewed');
    const ended = {
      release: () => hold.release(),
      abandon: () => store.abandon('key', hold.owner),
      transfer: () => store.transfer!({ key: 'key', from: hold.owner, owner: newOwner(), label: '', ttl: NEVER }),
    }[end]();
    gate.open();
    await ended;
    await settle();
    expect(await third.exists(NAME)).toBe(0);
  });

  describe('whose retake arrives after a forced release that has missed the first node', () => {
    async function forceRelease() {
      const context = await setUp();
      const { nodes, urls, peeks, first, third, client, renew, settle } = context;
      const operator = await fixture.open({ urls });
      await untilAllVote(operator, peeks);
      const gate = delay(client, 'request', isVote);
      expect(await renew()).toBe('renewed');
      await gate.reached;
      nodes[0]!.proxy.cut();
      expect(await operator.forceRelease('key')).toBe(true);
      gate.open();
      await settle();
      expect([await first.exists(NAME), await third.exists(NAME)]).toEqual([1, 1]);
      return context;
    }

    it('has lost the lock', async () => {
      const { renew } = await forceRelease();
      expect(await renew()).toBe('lost');
    });

    it('cannot transfer the lock', async () => {
      const { store, hold } = await forceRelease();
      const transfer = { key: 'key', from: hold.owner, owner: newOwner(), label: '', ttl: NEVER };
      expect(await store.transfer!(transfer)).toBeUndefined();
    });
  });
});

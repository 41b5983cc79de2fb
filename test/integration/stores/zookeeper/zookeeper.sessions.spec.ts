import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from '@jest/globals';
import { createClient, type Client } from 'node-zookeeper-client';
import { leaseDeadline } from '../../../../lib/core/contract/index.js';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import { kill } from '../../../../lib/stores/coordination/zookeeper/node-zookeeper-client-internals.js';
import { ownClient } from '../../../../lib/stores/coordination/zookeeper/zookeeper-client.js';
import { newOwner, take } from '../../../support/stores/requests.js';
import { connectedClient } from '../../../support/stores/zookeeper-backend.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { TICK_TIME, ZookeeperServer } from '../../../../tools/servers/zookeeper-server.js';
import { block, until } from '../../../support/time.js';
import {
  backend,
  cleanUps,
  SESSION,
  SHORT,
  newRoot,
  newKey,
  made,
  open,
  engine,
  client,
  entries,
  proxy,
  bound,
} from './zookeeper-fixture.js';

/** Returns a list that receives the keep-alive writes of a client. `confirmedAt` is `Infinity` until the reply. */
function recordWrites(own: Client): readonly { readonly sentAt: number; readonly confirmedAt: number }[] {
  const writes: { sentAt: number; confirmedAt: number }[] = [];
  const begin = own.transaction.bind(own);
  own.transaction = () => {
    const transaction = begin();
    const commit = transaction.commit.bind(transaction);
    transaction.commit = (done) => {
      const write = { sentAt: performance.now(), confirmedAt: Infinity };
      writes.push(write);
      commit((...args) => {
        write.confirmedAt = performance.now();
        done(...args);
      });
    };
    return transaction;
  };
  return writes;
}

describe('a session', () => {
  test('that is partitioned is reported lost before the servers expire it, and a new one reacquires the key', async () => {
    const root = newRoot();
    const key = newKey();
    const { acquire } = bound(await engine({ connectionString: backend.url, root, ...SHORT }));
    const hold = await acquire(key);
    const { signal } = hold;
    backend.proxy.blackHole();
    await until(async () => (await entries(root, key)).length === 0);
    expect(hold.checkHeld()).toBe(false);
    expect(signal.aborted).toBe(true);
    expect(await hold.release()).toBe(false);
    backend.proxy.heal();
    const next = await acquire(key, { wait: 10_000 });
    expect(next.fencingToken > hold.fencingToken).toBe(true);
    expect(await next.release()).toBe(true);
  });

  test('is not needed to abandon a call that has sent nothing', async () => {
    const { store } = await engine({ connectionString: backend.url, root: newRoot() });
    backend.proxy.blackHole();
    await expect(store.abandon(newKey(), 'f'.repeat(32))).resolves.toBeUndefined();
  });

  test('is valid from when a keep-alive was sent, however late the reply arrives', async () => {
    const hold = await take(await open({ connectionString: backend.url, root: newRoot() }), newKey());
    const initial = hold.validUntil;
    await until(() => hold.validUntil > initial);
    const [extended, silentSince] = [hold.validUntil, performance.now()];
    backend.proxy.blackHole();
    // Delays the next keep-alive, but not until the connection is dropped.
    await sleep(SESSION / 4);
    backend.proxy.heal();
    await until(() => hold.validUntil > extended);
    expect(hold.validUntil).toBeLessThanOrEqual(silentSince + SESSION);
    expect(await hold.release()).toBe(true);
  });

  test('is valid from when its handshake was sent, for the timeout that the server grants, less drift', async () => {
    const store = made({ connectionString: backend.url, root: newRoot(), sessionTimeout: '1m', connectTimeout: '30s' });
    const accepted = backend.proxy.accepted;
    backend.proxy.blackHole();
    const opened = store.open();
    await until(() => backend.proxy.accepted > accepted);
    const sentBefore = performance.now();
    backend.proxy.heal();
    await opened;
    // By default, the server grants at most 20 ticks.
    expect((await take(store, newKey())).validUntil).toBeLessThanOrEqual(leaseDeadline(sentBefore, 20 * TICK_TIME));
  });

  test('counts from a write only when two later writes have been confirmed, so that the leader knows of it', async () => {
    const own = await client({ sessionTimeout: SESSION });
    const writes = recordWrites(own);
    const hold = await take(await open({ client: own, root: newRoot() }), newKey());
    for (let round = 0; round < 2; round += 1) {
      const { validUntil } = hold;
      expect(validUntil).toBeLessThanOrEqual(leaseDeadline(writes.at(-3)?.sentAt ?? -Infinity, SESSION));
      await until(() => hold.validUntil > validUntil);
    }
  });

  test('lasts although its writes are slow, and still gives the server half a tick to report each', async () => {
    const distant = await proxy();
    const sessionTimeout = 10_000;
    const own = await connectedClient(`127.0.0.1:${distant.port}`, { sessionTimeout });
    cleanUps.push(() => own.close());
    const writes = recordWrites(own);
    const hold = await take(await open({ client: own, root: newRoot() }), newKey());
    // As long as the interval of the keep-alives.
    distant.roundTrip = sessionTimeout / 6;
    const slowSince = performance.now();

    await until(() => hold.validUntil > slowSince + 1.5 * sessionTimeout || hold.validUntil === -Infinity, 40_000);

    expect(hold.validUntil).toBeGreaterThan(performance.now());
    const confirmed = writes.filter(({ confirmedAt }) => confirmedAt < Infinity);
    const proven = confirmed.find(({ sentAt }) => leaseDeadline(sentAt, sessionTimeout) >= hold.validUntil)!;
    const afterReport = confirmed.find(({ sentAt }) => sentAt >= proven.confirmedAt + TICK_TIME / 2)!;
    expect(confirmed.filter(({ sentAt }) => sentAt >= afterReport.confirmedAt)).not.toEqual([]);
    distant.roundTrip = 0;
  });

  test('continues on another server when the current one is silent', async () => {
    const root = newRoot();
    const key = newKey();
    const ways = [await proxy(), await proxy()];
    const connectionString = ways.map(({ port }) => `127.0.0.1:${port}`).join(',');
    const hold = await take(await open({ connectionString, root }), key);
    ways.find(({ connections }) => connections > 0)!.blackHole();
    const silentSince = performance.now();
    await until(() => hold.validUntil > silentSince + SESSION);
    expect(await hold.release()).toBe(true);
  });

  test('skips a server that accepts connections but never replies', async () => {
    const silent = await proxy();
    silent.blackHole();
    // The client shuffles the servers: repeat until it has started with the silent one.
    while (silent.accepted === 0) {
      const store = await open({ connectionString: `127.0.0.1:${silent.port},${backend.directUrl}`, root: newRoot() });
      expect(await (await take(store, newKey())).release()).toBe(true);
      await store.close();
    }
  });

  test("of the user's client keeps a connection attempt that began before the store opened", async () => {
    const distant = await proxy();
    distant.roundTrip = 200;
    const connecting = createClient(`127.0.0.1:${distant.port}`);
    cleanUps.push(() => connecting.close());
    connecting.connect();
    await until(() => distant.accepted === 1);
    await open({ client: connecting, root: newRoot(), connectTimeout: '30s' });
    expect(distant.accepted).toBe(1);
  });

  test('is created, and later resumed, by a server whose handshake takes over a third of connectTimeout', async () => {
    const server = await ZookeeperServer.start({ config: ['maxSessionTimeout=30000'] });
    const slow = await TcpProxy.start(server.port);
    cleanUps.push(
      () => server.stop(),
      () => slow.stop(),
    );
    slow.roundTrip = 2_500;
    const connectionString = `127.0.0.1:${slow.port}`;
    const store = made({ connectionString, root: newRoot(), sessionTimeout: '30s', connectTimeout: '6s' });
    const opened = store.open();
    await until(() => slow.accepted === 2);
    await sleep(500);
    slow.roundTrip = 0;
    await opened;
    const hold = await take(store, newKey());

    slow.roundTrip = 2_500;
    slow.cut({ refuse: false });
    await until(() => slow.accepted === 3);
    await sleep(2_600);
    slow.roundTrip = 0;
    expect(await hold.release()).toBe(true);
    expect(slow.accepted).toBe(3);
  });

  test('survives a frame that is truncated by a disconnect', async () => {
    const way = await proxy();
    const connectionString = `127.0.0.1:${way.port}`;
    const own = await ownClient({ connectionString, sessionTimeout: SESSION, auth: [] });
    cleanUps.push(() => kill(own));
    own.connect();
    await once(own as never, 'connected');
    const session = own.getSessionId();
    // Like a long list of children of which only the start arrives.
    Object.assign((own as Client).connectionManager, { pendingBuffer: Buffer.from([0, 0, 1, 0, 0, 0]) });
    way.cut({ refuse: false });
    await once(own as never, 'connected');
    expect(own.getSessionId()).toEqual(session);
    await new Promise<void>((resolve, reject) =>
      own.getChildren('/', undefined, (error) => (error ? reject(error) : resolve())),
    );
  });

  test('has expired as soon as a process that was blocked past the timeout resumes', async () => {
    const root = newRoot();
    const key = newKey();
    const { acquire } = bound(await engine({ root, ...SHORT }));
    const hold = await acquire(key);
    block(SHORT.sessionTimeout);
    expect(hold.checkHeld()).toBe(false);
    expect(() => hold.throwIfLost()).toThrow(expect.objectContaining({ code: LockErrorCode.Lost }));
    expect(await hold.release()).toBe(false);
    const next = await acquire(key, { wait: 20_000 });
    expect(next.checkHeld()).toBe(true);
  });

  test('that was presumed expired releases its locks if the server has kept it', async () => {
    const root = newRoot();
    const key = newKey();
    const owner = newOwner();
    // The server keeps the session for ten seconds; the store presumes it expired much sooner.
    const own = await client({ sessionTimeout: 10_000 });
    const getSessionTimeout = (): number => SHORT.sessionTimeout;
    const impatient = Object.create(own, { getSessionTimeout: { value: getSessionTimeout } }) as Client;
    const store = await open({ client: impatient, root });
    const hold = await take(store, key, { owner });
    const told = new Promise<void>((resolve) => (hold.onLost = () => resolve()));
    block(SHORT.sessionTimeout);
    await told;
    expect(hold.validUntil).toBe(-Infinity);
    await until(async () => (await entries(root, key)).length === 0);
    await take(store, key);
  });

  test('is recreated after the servers have lost all data', async () => {
    const server = await ZookeeperServer.start();
    cleanUps.push(() => server.stop());
    const options = { connectionString: server.url, ...SHORT };
    const { acquire } = bound(await engine({ ...options, root: newRoot() }));
    await (await acquire(newKey())).release();
    await server.restartEmpty();
    const hold = await acquire(newKey(), { wait: 20_000 });
    expect(await hold.release()).toBe(true);
  }, 60_000);
});

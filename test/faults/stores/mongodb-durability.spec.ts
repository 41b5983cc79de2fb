// What MongoDB must have done before a write counts: a standalone server has journaled it, and any other deployment has
// replicated it. mongodb-replica-set.spec.ts tests the latter for a replica set.
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { dirname, join } from 'node:path';
import { expect, jest, test } from '@jest/globals';
import * as mongo from 'mongodb';
import { MongoClient, type CommandStartedEvent } from 'mongodb';
import { mongodbRecords, mongodbStore, type MongodbOptions } from '../../../lib/stores/mongodb/index.js';
import { succeeds } from '../../../lib/testing/conformance/assertions.js';
import { findMongod } from '../../../tools/servers/binaries.mjs';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { freePort } from '../../../tools/servers/ports.js';
import { ServerProcess } from '../../../tools/servers/server-process.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import { serverStarter, storeOpener, useCleanUps } from '../../support/clean-ups.js';
import { reportWireVersion } from '../../support/stores/mongodb-backend.js';
import { NEVER, request, take } from '../../support/stores/requests.js';
import { until } from '../../support/time.js';

// The store prefers the driver of Mongoose, but the spies are on the installed one.
jest.unstable_mockModule('mongoose', () => ({ mongo }));

jest.setTimeout(120_000);
const cleanUps = useCleanUps();
const started = serverStarter(cleanUps);
const opened = storeOpener(cleanUps);

test.each<[string, (url: string) => MongodbOptions]>([
  ['the defaults', (url) => ({ url })],
  ['a weak setting in url', (url) => ({ url: `${url}?w=0&journal=false` })],
  ['a weak setting in options', (url) => ({ url, options: { writeConcern: { w: 1, j: false } } })],
])('with %s, a standalone server confirms nothing that a crash would undo', async (_, optionsOf) => {
  const server = await started(MongodbServer.start());
  const options = { ...optionsOf(server.url), commandTimeout: '2s' } as const;
  const [store, records] = [await opened(mongodbStore(options)), await opened(mongodbRecords(options))];
  const [hold, released] = [await take(store, 'held', { ttl: NEVER }), await take(store, 'released', { ttl: NEVER })];
  await records.acquire('running', 'owner', '', NEVER);
  const failPoint = 'pauseJournalFlusherBeforeFlush';
  const { count } = await server.command({ configureFailPoint: failPoint, mode: 'alwaysOn' });
  await server.command({ waitForFailPoint: failPoint, timesEntered: count + 1, maxTimeMS: 10_000 });

  const [renewals, ...outcomes] = await Promise.allSettled([
    store.renew!([{ hold, ttl: NEVER }]),
    store.acquire(request('unconfirmed')),
    // These go in a batch.
    ...Array.from({ length: 20 }, () => store.acquire(request(randomUUID()))),
    released.release(),
    records.acquire('unconfirmed', 'owner', '', NEVER),
    records.complete('running', 'owner', 1, NEVER),
  ]);
  expect(outcomes).toMatchObject(Array(24).fill({ status: 'rejected', reason: { retryable: true, unsent: false } }));
  expect(renewals).toMatchObject({ value: ['unknown'] });

  await server.restart();
  await until(() => succeeds(store.inspect('held')));
  expect(await store.acquire(request('held'))).toMatchObject({ acquired: false });
});

/** Opens a store. Its `acquire()` takes a new key, and resolves to the write concern of that command. */
async function monitored(url: string) {
  const connect = jest.spyOn(MongoClient.prototype, 'connect');
  cleanUps.push(() => connect.mockRestore());
  const store = await opened(mongodbStore({ url, options: { monitorCommands: true }, connectTimeout: '60s' }));
  const client = connect.mock.contexts[0] as MongoClient;
  const events: CommandStartedEvent[] = [];
  client.on('commandStarted', (event) => events.push(event));
  const acquire = async (): Promise<unknown> => {
    await take(store, randomUUID());
    return events.findLast(({ commandName }) => commandName === 'findAndModify')?.command['writeConcern'];
  };
  return { client, acquire };
}

/** Kills a server, and resolves when the client has noticed. */
async function kill(server: MongodbServer, client: MongoClient): Promise<void> {
  await Promise.all([once(client, 'topologyDescriptionChanged'), server.kill()]);
}

async function initiate(server: MongodbServer): Promise<void> {
  await server.command({ replSetInitiate: { _id: 'locks', members: [{ _id: 0, host: server.host }] } });
  await until(async () => (await server.command({ hello: 1 }))['isWritablePrimary'] === true);
}

test('an acquisition that waits for the restart of a standalone server is journaled too', async () => {
  const server = await started(MongodbServer.start());
  const { client, acquire } = await monitored(server.url);
  await kill(server, client);
  const [writeConcern] = await Promise.all([acquire(), server.run()]);
  expect(writeConcern).toEqual({ w: 1, j: true });
});

test('a running store writes to a majority once its standalone server has become a replica set', async () => {
  const args: string[] = [];
  const server = await started(MongodbServer.start({ args }));
  const { client, acquire } = await monitored(server.url);
  await kill(server, client);
  args.push('--replSet', 'locks');
  await server.run().then(() => initiate(server));
  // A command makes the driver look for the server at once.
  await client.db().command({ ping: 1 });
  expect(await acquire()).toMatchObject({ w: 'majority' });
});

test('a store writes to a majority through mongos', async () => {
  const config = await started(MongodbServer.start({ args: ['--replSet', 'locks', '--configsvr'] }));
  await initiate(config);
  const port = await freePort();
  const router = new ServerProcess(join(dirname(findMongod()!), 'mongos'), [
    ...['--port', String(port), '--bind_ip', '127.0.0.1', '--nounixsocket', '--configdb', `locks/${config.host}`],
  ]);
  cleanUps.push(() => router.kill());
  await router.until((output) => /waiting for connections/i.test(output));
  const url = `mongodb://127.0.0.1:${port}/locks`;
  const admin = new MongoClient(url);
  cleanUps.push(() => admin.close());
  // Makes the config server the only shard.
  await admin.db('admin').command({ transitionFromDedicatedConfigServer: 1 });
  const { acquire } = await monitored(url);
  expect(await acquire()).toMatchObject({ w: 'majority' });
});

test('a standalone server before 8.0, which may lack a journal, is not asked for one', async () => {
  const server = await started(MongodbServer.start());
  const proxy = await started(TcpProxy.start(server.port));
  reportWireVersion(proxy, 17);
  const { acquire } = await monitored(`mongodb://127.0.0.1:${proxy.port}/locks`);
  expect(await acquire()).toEqual({ w: 'majority', wtimeout: expect.any(Number) });
});

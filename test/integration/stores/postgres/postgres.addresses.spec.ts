import { Socket } from 'node:net';
import { dirname } from 'node:path';
import { Duplex } from 'node:stream';
import { afterAll, expect, test } from '@jest/globals';
import pg from 'pg';
import { storeFromUrl } from '../../../../lib/cli/store-from-url.js';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { postgresStore } from '../../../../lib/stores/sql/postgres/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { PostgresServer } from '../../../../tools/servers/postgres-server.js';
import { take } from '../../../support/stores/requests.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { until } from '../../../support/time.js';

const server = await PostgresServer.start();
const proxy = await TcpProxy.start(server.port);
const folder = dirname(await proxy.listenOnSocket('.s.PGSQL.5432'));
afterAll(() => Promise.all([proxy.stop(), server.stop()]));
await server.query('CREATE ROLE app; GRANT ALL ON SCHEMA public TO app');

const cleanUps = useCleanUps();

async function open(store: LockStore): Promise<LockStore> {
  cleanUps.push(() => store.close());
  await store.open();
  return store;
}

/** A stream that is no socket and ignores pg's host and port, like those of connectors and tunnels. */
function tunnel(): Duplex {
  const socket = new Socket();
  const stream = new Duplex({
    read: () => undefined,
    write: (chunk: Buffer, _, done) => void socket.write(chunk, done),
    destroy: (error, done) => {
      socket.destroy();
      done(error);
    },
  });
  socket.on('data', (chunk) => stream.push(chunk));
  socket.on('error', (error) => stream.destroy(error)).on('close', () => stream.destroy());
  const connect = () => socket.connect(server.port, '127.0.0.1', () => stream.emit('connect'));
  return Object.assign(stream, { connect, setNoDelay: () => undefined, ref: () => undefined });
}

test.each([
  ['no authority', `postgres:///postgres?user=postgres&host=${folder}`],
  ['credentials but no host', `postgres://postgres:secret@/postgres?host=${folder}`],
  ['an encoded host', `postgres://postgres@${encodeURIComponent(folder)}/postgres`],
  ['the protocol socket:', `socket:${folder}?db=postgres&user=postgres`],
])('connects to a Unix socket by a URL with %s', async (key, url) => {
  const store = await open(await storeFromUrl(url, { ...TIMEOUTS, createTable: true }));
  expect(await (await take(store, key)).release()).toBe(true);
});

test.each([
  ['a Unix socket', { host: folder }],
  ['a custom stream', { stream: tunnel }],
])('cancels a statement that has timed out over %s, and recovers', async (key, address) => {
  // As behind a pooler, a session with another role cannot be terminated.
  const pool = new pg.Pool({ ...address, user: 'postgres', options: '-c role=app' });
  const store = await open(postgresStore({ pool, table: 'cancelled' }));
  const blocker = new pg.Client(server.url);
  await blocker.connect();
  cleanUps.push(() => blocker.end());
  await blocker.query('BEGIN; LOCK TABLE cancelled');

  await expect(store.inspect(key)).rejects.toThrow('did not reply');
  await until(async () => (await server.query('SELECT 1 FROM pg_locks WHERE NOT granted')).length === 0);

  await blocker.query('COMMIT');
  expect(await (await take(store, key)).release()).toBe(true);
});

test('works with a client that sends every parameter as text, as pg-native does', async () => {
  const pool = new pg.Pool({ connectionString: server.url });
  pool.on('connect', (client) => {
    const query = client.query.bind(client) as (...args: unknown[]) => unknown;
    const asText = (value: unknown) => (Buffer.isBuffer(value) ? value.toString() : value);
    client.query = ((config: { values: unknown[] }, done: unknown) =>
      query({ ...config, values: config.values.map(asText) }, done)) as never;
  });
  const hold = await take(await open(postgresStore({ ...TIMEOUTS, pool })), 'text');
  const other = await open(postgresStore({ ...TIMEOUTS, connection: server.url }));
  await expect(take(other, 'text')).rejects.toThrow('is held by');
  expect(await hold.release()).toBe(true);
});

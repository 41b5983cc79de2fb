import { afterAll, expect, it } from '@jest/globals';
import pg from 'pg';
import { within } from '../../../../lib/core/deadline.js';
import { postgresRecords, postgresStore } from '../../../../lib/stores/sql/postgres/index.js';
import { PgBouncer } from '../../../../tools/servers/pgbouncer.js';
import { PostgresServer } from '../../../../tools/servers/postgres-server.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { serverStarter } from '../../../support/clean-ups.js';
import { until } from '../../../support/time.js';
import { ends, lockCalls, recordCalls, underLoad, untilRecovered } from '../sql/sql-stress.js';

const server = await PostgresServer.start();
afterAll(() => server.stop());
const start = serverStarter(ends);

const startPooler = (target = server.url) => start(PgBouncer.start({ target, mode: 'transaction', poolSize: 1 }));
const portOf = ({ url }: PgBouncer): number => Number(new URL(url).port);

/** Starts a store and records with default options, which reach the pooler through an address that can move. */
async function startBehind(pooler: PgBouncer) {
  const address = await start(TcpProxy.start(portOf(pooler)));
  const connection = `postgres://postgres@127.0.0.1:${address.port}/postgres`;
  const stores = [postgresStore({ connection }), postgresRecords({ connection })] as const;
  const calls = [await lockCalls(stores[0]), await recordCalls(stores[1])];
  await untilRecovered(calls);
  return { address, stores, calls };
}

/** Occupies the only server connection of a pooler. Returns the function that frees it. */
async function occupy(pooler: PgBouncer): Promise<() => Promise<unknown>> {
  const client = new pg.Client(pooler.url);
  await client.connect();
  ends.push(() => client.end());
  await client.query('BEGIN');
  return () => client.query('COMMIT');
}

it('adds one client for each connect timeout to a PgBouncer whose server connections are busy', async () => {
  const pooler = await startPooler();
  const { calls } = await startBehind(pooler);
  const free = await occupy(pooler);
  const before = await pooler.countClients();

  await underLoad(calls, 6_000);

  // Two for each store, and room for a stalled machine.
  expect((await pooler.countClients()) - before).toBeLessThanOrEqual(6);
  await free();
  await untilRecovered(calls);
});

it('follows its address to another PgBouncer, although the first keeps its connections waiting', async () => {
  const [first, second] = [await startPooler(), await startPooler()];
  const { address, calls } = await startBehind(first);
  await occupy(first);
  await underLoad(calls, 3_000);

  address.pointAt(portOf(second));

  await untilRecovered(calls);
});

it('shuts down while a new connection waits in PgBouncer', async () => {
  const pooler = await startPooler();
  const { address, stores, calls } = await startBehind(pooler);
  await occupy(pooler);
  const { errors } = await underLoad(calls, 1_500);

  await within(Promise.all([...stores.map((store) => store.close()), errors]), 10_000, 'the shutdown');

  await until(() => address.connections === 0);
});

it('backs off from a PgBouncer that accepts logins but cannot reach its server, and reports that', async () => {
  const network = await start(TcpProxy.start(server.port));
  const pooler = await startPooler(`postgres://postgres@127.0.0.1:${network.port}/postgres`);
  const { address, calls } = await startBehind(pooler);
  network.cut();
  const [before, since] = [address.accepted, performance.now()];

  const errors = await (await underLoad(calls, 3_000)).errors;

  expect(address.accepted - before).toBeLessThan(25 + (6 * (performance.now() - since)) / 1_000);
  expect(errors.at(-1)).toMatch(/server login has been failing|cannot connect to server/);
});

import { afterAll, beforeAll, expect, it } from '@jest/globals';
import mysql, { type RowDataPacket } from 'mysql2/promise';
import { mysqlRecords, mysqlStore } from '../../../../lib/stores/sql/mysql/index.js';
import { MysqlServer } from '../../../../tools/servers/mysql-server.js';
import { elapse } from '../../../support/time.js';
import { ends, lockCalls, recordCalls, underLoad, untilRecovered, type Call } from '../sql/sql-stress.js';

const server = await MysqlServer.start();
const admin = await mysql.createConnection(server.url);
const connection = `mysql://app:secret@127.0.0.1:${server.port}/test?allowPublicKeyRetrieval=true`;
const ACCOUNT = "app@'127.0.0.1'";

beforeAll(async () => {
  await admin.query(`CREATE USER ${ACCOUNT} IDENTIFIED BY 'secret'`);
  await admin.query(`GRANT ALL ON test.* TO ${ACCOUNT}`);
});
afterAll(async () => {
  await admin.end();
  await server.stop();
});

const rowsOf = async (text: string) => (await admin.query<RowDataPacket[]>(text))[0];

/** Returns the number of connections that the server has accepted, whether or not their logins succeeded. */
async function countConnections(): Promise<number> {
  return Number((await rowsOf("SHOW GLOBAL STATUS LIKE 'Connections'"))[0]?.['Value']);
}

/** Starts a store and records with default options. */
async function start(): Promise<Call[]> {
  const calls = [await lockCalls(mysqlStore({ connection })), await recordCalls(mysqlRecords({ connection }))];
  await untilRecovered(calls);
  return calls;
}

it('abandons one handshake for each connect timeout while the server is frozen', async () => {
  const calls = await start();
  const aborted = async () => Number((await rowsOf("SHOW GLOBAL STATUS LIKE 'Aborted_connects'"))[0]?.['Value']);
  const before = await aborted();
  ends.push(() => server.resume());

  await server.pause();
  await underLoad(calls, 6_000);
  server.resume();

  await untilRecovered(calls);
  // The server works through the handshakes in its backlog.
  await elapse(500);
  // These count against max_connect_errors. One for each store, and room for a stalled machine.
  expect((await aborted()) - before).toBeLessThanOrEqual(4);
});

it.each([
  {
    server: 'refuses the login',
    change: `ALTER USER ${ACCOUNT} IDENTIFIED BY 'changed'`,
    undo: `ALTER USER ${ACCOUNT} IDENTIFIED BY 'secret'`,
    reason: 'Access denied',
  },
  { server: 'is read-only', change: 'SET GLOBAL read_only = 1', undo: 'SET GLOBAL read_only = 0', reason: 'read-only' },
])('backs off from a server that $server, and reports that', async ({ change, undo, reason }) => {
  const calls = await start();
  ends.push(() => admin.query(undo));
  await admin.query(change);
  // A session may have ended meanwhile.
  for (const { id } of await rowsOf("SELECT id FROM information_schema.processlist WHERE user = 'app'"))
    await admin.query(`KILL ${String(id)}`).catch(() => undefined);
  const [before, since] = [await countConnections(), performance.now()];

  const errors = await (await underLoad(calls, 3_000)).errors;

  expect((await countConnections()) - before).toBeLessThan(16 + (6 * (performance.now() - since)) / 1_000);
  expect(errors.at(-1)).toContain(reason);
  await admin.query(undo);
  await untilRecovered(calls);
});

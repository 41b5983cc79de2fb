import Database from 'better-sqlite3';
import mysql from 'mysql2/promise';
import { sqliteStore } from 'nestjs-distributed-lock/sqlite';
import { setTimeout as sleep } from 'node:timers/promises';
import { contestants } from '../contestants/index.mjs';
import { oursOn } from './locks-app.mjs';

/** ms until the waiter is in the queue. */
const ENTERING = 300;
const SECONDS = 3;

/** How many statements a second the first process in a queue sends, on the stores that poll. Renewals of the holder are too rare to count. */
export async function statementsOfWaiter(context) {
  const server = await mysql.createConnection(context.mysqlUrl);
  const onMysql = async () => Number((await server.query("SHOW GLOBAL STATUS LIKE 'Questions'"))[0][0].Value);
  let onSqlite = 0;
  class driver extends Database {
    constructor(filename, options) {
      super(filename, { ...options, verbose: () => (onSqlite += 1) });
    }
  }
  const rate = async (name, count, waiter = contestants[name](context)) => ({
    [name]: await whileWaiting(await contestants[name](context), await waiter, count),
  });
  const rates = {
    ...(await rate('ours (mysql table)', onMysql)),
    ...(await rate('ours (sqlite)', () => onSqlite, oursOn(sqliteStore({ filename: context.sqliteFile, driver })))),
  };
  await server.end();
  return rates;
}

async function whileWaiting(holder, waiter, count) {
  const lock = await holder.locks.acquire('awaited');
  const waiting = waiter.withLock('awaited', async () => undefined);
  await sleep(ENTERING);
  const before = await count();
  await sleep(SECONDS * 1_000);
  const sent = (await count()) - before;
  await lock.release();
  await waiting;
  await Promise.all([holder.close(), waiter.close()]);
  return sent / SECONDS;
}

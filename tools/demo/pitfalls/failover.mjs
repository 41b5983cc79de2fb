import { DatabaseSync } from 'node:sqlite';
import { isLockError } from 'nestjs-distributed-lock';
import { fencedRow } from 'nestjs-distributed-lock/fencing';
import { locksOn, sleep, startRedis } from './support.mjs';

/**
 * Redis replicates a lock only after granting it. If the primary fails in between, the promoted replica grants the lock
 * again. No Redis lock can prevent that, but a fencing token lets the database reject the stale write.
 */
export default async function failover(master) {
  const replica = await startRedis();
  await master.client.config('SET', 'repl-diskless-sync-delay', 0); // otherwise it waits for more replicas
  const before = await locksOn(master.url);
  await replica.client.replicaof('127.0.0.1', new URL(master.url).port);
  while (!/master_link_status:up/.test(await replica.client.info('replication'))) await sleep(10);

  await replica.client.replicaof('127.0.0.1', 1); // the network between the two fails
  const first = await before.locks.acquire('balance');
  await master.kill();
  await replica.client.replicaof('NO', 'ONE'); // promote it, as Sentinel would
  const after = await locksOn(replica.url);
  const second = await after.locks.tryAcquire('balance');
  const heldTwice = second !== null && first.held;

  // The second holder writes 80, then the first overwrites it with 100. Tokens are based on the server clock, so the
  // second holder's is larger.
  const db = new DatabaseSync(':memory:');
  db.exec(`CREATE TABLE account (id TEXT, balance INTEGER, fence INTEGER);
    INSERT INTO account VALUES ('careless', 100, 0), ('fenced', 100, 0)`);
  const careless = db.prepare(`UPDATE account SET balance = ? WHERE id = 'careless'`);
  careless.run(80);
  careless.run(100);

  const fenced = (lock) => fencedRow(db, lock, { table: 'account', where: { id: 'fenced' } });
  const stale = await fenced(first).read(['balance']);
  const current = await fenced(second).read(['balance']);
  await fenced(second).update({ balance: current.balance - 20 });
  try {
    await fenced(first).update({ balance: stale.balance });
  } catch (error) {
    if (!isLockError(error, 'LOCK_FENCED')) throw error;
  }

  const balanceOf = db.prepare('SELECT balance FROM account WHERE id = ?');
  const outcome = (account) => ({ heldTwice, newerWriteLost: balanceOf.get(account).balance !== 80 });
  const [wrong, right] = [outcome('careless'), outcome('fenced')];

  await Promise.all([first.release(), second.release()]);
  await Promise.all([before.close(), after.close()]);
  await replica.stop();
  return { wrong, right };
}

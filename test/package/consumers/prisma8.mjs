// Runs the example for Prisma 8, which prisma8.postgres.spec.ts has compiled as accounts.js.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { NestFactory } from '@nestjs/core';
import { LockModule, LockService } from 'nestjs-distributed-lock';
import { fencedRow } from 'nestjs-distributed-lock/fencing';
import { postgresRecords, postgresStore } from 'nestjs-distributed-lock/postgres';
import { lockInTransaction, onceInTransaction } from 'nestjs-distributed-lock/transaction';
import { adapterOf, withdraw } from './accounts.js';
import { db, pool } from './db.js';

const schema = 'locks';
const balanceOf = async (id) => (await db.orm.public.Account.first({ id })).balance;
after(() => pool.end());

test('a client and a transaction are refused, with the section to read', async () => {
  const refusal = { code: 'LOCK_OPTIONS', message: /Prisma 8.*"Prisma" in docs\/guides\/sql-libraries\.md/ };
  const assertRefused = async (client) => {
    await assert.rejects(lockInTransaction(client, 'k'), refusal);
    await assert.rejects(onceInTransaction(client, 'k', assert.fail), refusal);
    assert.throws(() => fencedRow(client, 1n, { table: 'Account', where: { id: 1 } }), refusal);
    assert.throws(() => postgresStore({ pool: client }), refusal);
    assert.throws(() => postgresRecords({ pool: client }), refusal);
  };
  await assertRefused(db);
  await db.transaction(assertRefused);
});

test('concurrent withdrawals lose no update', async () => {
  await db.orm.public.Account.create({ id: 1, balance: 30 });
  const outcomes = await Promise.allSettled(Array.from({ length: 5 }, () => withdraw(1, 10)));
  const errors = outcomes.flatMap(({ reason }) => reason?.name ?? []);
  assert.deepEqual(errors, ['ConflictException', 'ConflictException']);
  assert.equal(await balanceOf(1), 0);
});

test("a store's lock lasts until the commit", async () => {
  const imports = [LockModule.forRoot({ store: postgresStore({ pool, schema }) })];
  const module = { module: class {}, imports, providers: [{ provide: 'db', useValue: db }] };
  const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false });
  const locks = app.get(LockService);
  try {
    assert.ok(await db.transaction(() => locks.withLock('kept', () => undefined).then(() => locks.inspect('kept'))));
    assert.equal(await locks.inspect('kept'), undefined);
  } finally {
    await app.close();
  }
});

test('a contended transaction stays usable, and fencing tokens keep all their digits', async () => {
  const options = { wait: 0, fencing: true, schema };
  await db.transaction(async (holder) => {
    await lockInTransaction(adapterOf(holder), 'held', options);
    await db.transaction(async (tx) => {
      const adapter = adapterOf(tx);
      await assert.rejects(lockInTransaction(adapter, 'held', options), { code: 'LOCK_CONTENDED' });
      // 2 ** 62, so that a JavaScript number would round the next token.
      await pool.query("SELECT setval('locks.distributed_lock_tx_fence', 4611686018427387904)");
      assert.equal((await lockInTransaction(adapter, 'free', options)).fencingToken, 2n ** 62n + 1n);
    });
  });
});

test('the adapter of a client, which has no transaction, is refused', async () => {
  await assert.rejects(lockInTransaction(adapterOf(db), 'k'), { code: 'LOCK_OPTIONS' });
});

test('an operation runs once, and again after a rollback', async () => {
  await db.orm.public.Account.create({ id: 2, balance: 0 });
  const deposit = (tx) =>
    onceInTransaction(adapterOf(tx), 'deposit', { schema }, async () => {
      const { balance } = await tx.orm.public.Account.first({ id: 2 });
      await tx.orm.public.Account.where({ id: 2 }).updateFirst({ balance: balance + 10 });
      return { note: "it's $1?" };
    });
  await assert.rejects(
    db.transaction((tx) => deposit(tx).then(() => assert.fail('rolled back'))),
    /rolled back/,
  );
  const outcomes = await Promise.all(Array.from({ length: 5 }, () => db.transaction(deposit)));
  assert.equal(outcomes.filter(({ first }) => first).length, 1);
  for (const { result } of outcomes) assert.deepEqual(result, { note: "it's $1?" });
  assert.equal(await balanceOf(2), 10);
});

test('the pool of the client fences a row', async () => {
  await db.orm.public.Account.create({ id: 3, balance: 100 });
  const [stale, next] = [1n, 2n].map((token) => fencedRow(pool, token, { table: 'Account', where: { id: 3 } }));
  await stale.read(['balance']);
  await next.update({ balance: (await next.read(['balance'])).balance + 10 });
  await assert.rejects(stale.update({ balance: 101 }), { code: 'LOCK_FENCED' });
  assert.equal(await balanceOf(3), 110);
});

import { describe, expect, it } from '@jest/globals';
import type { EntityManager } from '@mikro-orm/postgresql';
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import { fencedRow } from '../../../lib/fencing/index.js';
import { transactionOf } from '../../../lib/sql-access/executor.js';
import {
  lockInTransaction,
  LockTransactionError,
  onceInTransaction,
  type SqlClient,
} from '../../../lib/transaction/index.js';
import type { Opened } from '../../support/orms/libraries.mjs';
import { Gate, until } from '../../support/time.js';

const selectLockTimeout = (dialect: 'postgres' | 'mysql'): string =>
  `SELECT ${dialect === 'postgres' ? "current_setting('lock_timeout')" : 'CONCAT(@@innodb_lock_wait_timeout)'} AS value`;

/** Defines the tests that need several transactions at a time. @param table qualifies a table name */
export function concurrentTransactions(
  dialect: 'postgres' | 'mysql',
  library: () => Opened,
  table: (own: string) => string,
): void {
  const modes = dialect === 'postgres' ? (['advisory', 'row'] as const) : (['row'] as const);
  const afterDeadlock = dialect === 'postgres' ? 'usable' : 'rolled-back';
  const transaction: Opened['transaction'] = (body) => library().transaction(body);

  // What `@InjectTransaction()` of nestjs-cls injects: one object that forwards to the transaction of the current
  // request.
  const current = new AsyncLocalStorage<object>();
  const proxy = new Proxy(
    {},
    {
      get(_, name) {
        const member: unknown = Reflect.get(current.getStore()!, name);
        return typeof member === 'function' ? Object.assign(member.bind(current.getStore()), member) : member;
      },
    },
  ) as SqlClient;
  const viaProxy = <T>(body: (tx: SqlClient) => Promise<T>) => transaction((tx) => current.run(tx, () => body(proxy)));

  describe('onceInTransaction() in concurrent transactions', () => {
    it('runs the callback once per key across transactions, and again after a rollback', async () => {
      const id = randomUUID();
      await transaction((_, sql) => sql(`INSERT INTO ${table('counter')} (id, value) VALUES ('${id}', 0)`));
      let failures = 2;
      const once = () =>
        transaction((tx, sql) =>
          onceInTransaction(tx, `callback:${id}`, async () => {
            await sql(`UPDATE ${table('counter')} SET value = value + 1 WHERE id = '${id}'`);
            if (failures-- > 0) throw new Error('after its effect');
            return { paid: 5n, at: new Date(7) };
          }),
        );
      // MySQL reports deadlocks among the waiters of a transaction that was rolled back.
      const call = (): ReturnType<typeof once> =>
        once().catch((error: unknown) => {
          if (error instanceof LockTransactionError) return call();
          throw error;
        });
      const outcomes = await Promise.allSettled(Array.from({ length: 10 }, call));
      const results = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []));
      expect(outcomes.filter(({ status }) => status === 'rejected')).toHaveLength(2);
      expect(results.filter(({ first }) => first)).toHaveLength(1);
      for (const { result } of [...results, await call()]) expect(result).toEqual({ paid: 5n, at: new Date(7) });
      const [row] = await transaction((_, sql) => sql(`SELECT value FROM ${table('counter')} WHERE id = '${id}'`));
      expect(Number(row!['value'])).toBe(1);
    });

    it('keeps its record when expired records are deleted while the callback runs', async () => {
      const id = randomUUID();
      const once = (retain: number, during = async () => {}) =>
        transaction((tx) => onceInTransaction(tx, `old:${id}`, { retain: `${retain}ms` }, during));
      const [column, now] = dialect === 'postgres' ? ['key', 'now()'] : ['record_key', 'UTC_TIMESTAMP(6)'];
      const expired = `FROM ${table('distributed_lock_once')} WHERE ${column} = 'old:${id}' AND expires_at < ${now}`;
      let deleted: Promise<unknown> | undefined;
      let settled = false;
      const running =
        dialect === 'postgres'
          ? 'SELECT pid FROM pg_locks WHERE NOT granted'
          : `SELECT ID FROM information_schema.PROCESSLIST WHERE INFO LIKE 'DELETE %${id}%'`;
      const untilDeleteArrives = () =>
        until(async () => settled || (await transaction((_, sql) => sql(running))).length > 0);
      await once(1);
      await until(async () => (await transaction((_, sql) => sql(`SELECT 1 AS found ${expired}`))).length > 0);
      const second = await once(60_000, async () => {
        deleted = transaction((_, sql) => sql(`DELETE ${expired}`)).finally(() => (settled = true));
        await untilDeleteArrives();
      });
      await deleted;
      expect([second.first, (await once(60_000)).first]).toEqual([true, false]);
    });
  });

  describe.each(modes)('lockInTransaction() in mode %s', (mode) => {
    it('loses no update of a counter under ten concurrent transactions', async () => {
      const id = randomUUID();
      await transaction((_, sql) => sql(`INSERT INTO ${table('counter')} (id, value) VALUES ('${id}', 0)`));
      const add = () =>
        transaction(async (tx, sql) => {
          await lockInTransaction(tx, `counter:${id}`, { mode, wait: '20s' });
          const [row] = await sql(`SELECT value FROM ${table('counter')} WHERE id = '${id}'`);
          await sql(`UPDATE ${table('counter')} SET value = ${Number(row!['value']) + 1} WHERE id = '${id}'`);
        });
      await Promise.all(
        Array.from({ length: 10 }, async () => {
          for (let turn = 0; turn < 2; turn += 1) await add();
        }),
      );
      const [row] = await transaction((_, sql) => sql(`SELECT value FROM ${table('counter')} WHERE id = '${id}'`));
      expect(Number(row!['value'])).toBe(20);
    });

    it('keeps the writes of concurrent branches that each take a lock', async () => {
      const id = randomUUID();
      await transaction((_, sql) => sql(`INSERT INTO ${table('counter')} (id, value) VALUES ('${id}', 0)`));
      await transaction((tx, sql) =>
        Promise.all(
          [1, 2, 3, 4, 5].map(async (item) => {
            await lockInTransaction(tx, `${id}:${item}`, { mode });
            await sql(`UPDATE ${table('counter')} SET value = value + 1 WHERE id = '${id}'`);
          }),
        ),
      );
      const [row] = await transaction((_, sql) => sql(`SELECT value FROM ${table('counter')} WHERE id = '${id}'`));
      expect(Number(row!['value'])).toBe(5);
    });

    it('keeps the writes that another branch sends in step with a contended call, and its settings', async () => {
      const id = randomUUID();
      await transaction((_, sql) => sql(`INSERT INTO ${table('counter')} (id, value) VALUES ('${id}', 0)`));
      await transaction(async (holder) => {
        await lockInTransaction(holder, id, { mode });
        await transaction(async (tx, sql) => {
          const before = await sql(selectLockTimeout(dialect));
          const write = async () => {
            for (let count = 0; count < 12; count += 1) {
              await sql(`UPDATE ${table('counter')} SET value = value + 1 WHERE id = '${id}'`);
            }
          };
          const call = lockInTransaction(tx, id, { mode, wait: 0 });
          await Promise.all([expect(call).rejects.toMatchObject({ code: LockErrorCode.Contended }), write()]);
          expect(await sql(selectLockTimeout(dialect))).toEqual(before);
        });
      });
      const [row] = await transaction((_, sql) => sql(`SELECT value FROM ${table('counter')} WHERE id = '${id}'`));
      expect(Number(row!['value'])).toBe(12);
    });

    it('is held until commit or rollback', async () => {
      for (const end of ['commit', 'rollback'] as const) {
        const key = `held:${randomUUID()}`;
        const other = (): Promise<unknown> => transaction((tx) => lockInTransaction(tx, key, { mode, wait: 0 }));
        const held = transaction(async (tx) => {
          await lockInTransaction(tx, key, { mode });
          await expect(other()).rejects.toMatchObject({ code: LockErrorCode.Contended, key });
          if (end === 'rollback') throw new Error('roll back');
        });
        await held.catch((error: unknown) => expect((error as Error).message).toBe('roll back'));
        await expect(other()).resolves.toMatchObject({ key, fencingToken: undefined });
      }
    });

    it('keeps the writes of concurrent branches when one of them catches contention', async () => {
      const id = randomUUID();
      await transaction((_, sql) => sql(`INSERT INTO ${table('counter')} (id, value) VALUES ('${id}', 0)`));
      await transaction(async (holder) => {
        await lockInTransaction(holder, `${id}:2`, { mode });
        const outcomes = await transaction((tx, sql) =>
          Promise.allSettled(
            [1, 2, 3].map(async (item) => {
              await lockInTransaction(tx, `${id}:${item}`, { mode, wait: 50 });
              await sql(`UPDATE ${table('counter')} SET value = value + 1 WHERE id = '${id}'`);
            }),
          ),
        );
        expect(outcomes[1]).toMatchObject({ reason: { code: LockErrorCode.Contended } });
      });
      const [row] = await transaction((_, sql) => sql(`SELECT value FROM ${table('counter')} WHERE id = '${id}'`));
      expect(Number(row!['value'])).toBe(2);
    });

    it('leaves the transaction usable when the wait times out', async () => {
      const key = `usable:${randomUUID()}`;
      const id = randomUUID();
      await transaction(async (holder) => {
        await lockInTransaction(holder, key, { mode });
        await transaction(async (tx, sql) => {
          await sql(`INSERT INTO ${table('counter')} (id, value) VALUES ('${id}', 7)`);
          const start = performance.now();
          await expect(lockInTransaction(tx, key, { mode, wait: 100 })).rejects.toMatchObject({
            code: LockErrorCode.Contended,
          });
          expect(performance.now() - start).toBeGreaterThan(90);
          await sql(`UPDATE ${table('counter')} SET value = 8 WHERE id = '${id}'`);
          await lockInTransaction(tx, `${key}:another`, { mode });
        });
      });
      const [row] = await transaction((_, sql) => sql(`SELECT value FROM ${table('counter')} WHERE id = '${id}'`));
      expect(Number(row!['value'])).toBe(8);
    });

    it('keeps the transactions behind one request-scoped proxy apart', async () => {
      let waiting: Promise<unknown> | undefined;
      const [held, free] = [randomUUID(), randomUUID()];
      await transaction(async (holder) => {
        await lockInTransaction(holder, held, { mode });
        let isRequested = false;
        waiting = viaProxy((tx) => {
          isRequested = true;
          return lockInTransaction(tx, held, { mode, wait: '10s' });
        });
        await until(() => isRequested);
        await viaProxy((tx) => lockInTransaction(tx, free, { mode, wait: 0 }));
      });
      // In one queue, the second call would have outlasted the wait of the first.
      await waiting;
    });

    it('acquires at once a key that the transaction already holds', async () => {
      const key = `again:${randomUUID()}`;
      await transaction(async (tx) => {
        await lockInTransaction(tx, key, { mode, wait: 0 });
        await lockInTransaction(tx, key, { mode, wait: 0 });
      });
    });

    it('reports the deadlock victim and the state of its transaction', async () => {
      const keys = [`first:${randomUUID()}`, `second:${randomUUID()}`] as const;
      let ready = 0;
      let start!: () => void;
      const both = new Promise<void>((resolve) => (start = resolve));
      const cross = (mine: string, other: string): Promise<unknown> =>
        transaction(async (tx) => {
          await lockInTransaction(tx, mine, { mode });
          if (++ready === 2) start();
          await both;
          await lockInTransaction(tx, other, { mode, wait: '10s' });
        });
      const ends = await Promise.allSettled([cross(keys[0], keys[1]), cross(keys[1], keys[0])]);
      expect(ends.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
      expect(ends.find(({ status }) => status === 'rejected')).toMatchObject({
        reason: {
          code: LockErrorCode.Unavailable,
          reason: 'deadlock',
          transaction: afterDeadlock,
        } satisfies Partial<LockTransactionError>,
      });
    });

    it('issues a larger fencing token for each hold, also after a rollback', async () => {
      const key = `fence:${randomUUID()}`;
      const tokens: bigint[] = [];
      for (const fail of [false, true, true, false]) {
        await transaction(async (tx) => {
          const { fencingToken } = await lockInTransaction(tx, key, { mode, fencing: true });
          tokens.push(fencingToken!);
          if (fail) throw new Error('roll back');
        }).catch(() => undefined);
      }
      expect(tokens).toHaveLength(4);
      expect([...new Set(tokens)].sort((a, b) => Number(a - b))).toEqual(tokens);
    });
  });
}

/**
 * Defines the tests of the first calls through a pool, which check their tables.
 *
 * @param openSingle opens the library with a pool of one connection
 * @param table qualifies a table name
 */
export function newPools(
  name: string,
  library: () => Opened,
  openSingle: () => Promise<Opened>,
  table: (own: string) => string,
): void {
  const CALLS: Record<string, (tx: SqlClient, id: string) => Promise<unknown>> = {
    'lockInTransaction() with ignoreSnapshot': (tx, id) =>
      lockInTransaction(tx, id, { mode: 'row', fencing: true, ignoreSnapshot: true }),
    'onceInTransaction()': (tx, id) => onceInTransaction(tx, id, () => undefined),
    'fencedRow()': (tx, id) => fencedRow(tx, 1n, { table: 'account', where: { id } }).read(['balance']),
  };

  it.each(Object.entries(CALLS))('%s starts no snapshot, on first use or later', async (_, call) => {
    const [single, id] = [await openSingle(), randomUUID()];
    // Bound, because MikroORM would join the transaction of the async context.
    const commit = AsyncResource.bind((text: string) => library().transaction((_, sql) => sql(text)));
    try {
      await commit(`INSERT INTO ${table('account')} (id) VALUES ('${id}')`);
      await commit(`INSERT INTO ${table('counter')} (id, value) VALUES ('${id}', 0)`);
      for (const value of [1, 2]) {
        const [row] = await single.transaction(async (tx, sql) => {
          await call(tx, id);
          await commit(`UPDATE ${table('counter')} SET value = ${value} WHERE id = '${id}'`);
          return sql(`SELECT value FROM ${table('counter')} WHERE id = '${id}'`);
        });
        expect(Number(row!['value'])).toBe(value);
      }
    } finally {
      await single.close();
    }
  });

  // An adapter lasts for one transaction.
  if (!name.includes('adapter')) {
    it('remembers the checked tables from one transaction to the next', async () => {
      const single = await openSingle();
      const origins = new Set<object>();
      const note = () => single.transaction(async (tx) => void origins.add(transactionOf(tx, 'test').origin));
      await note()
        .then(note)
        .finally(() => single.close());
      expect(origins.size).toBe(1);
    });
  }
}

/**
 * Defines the tests of calls that are in flight when another branch causes a rollback.
 *
 * @param openSingle opens the library with a pool of one connection
 */
export function abandonedCalls(
  dialect: 'postgres' | 'mysql',
  name: string,
  library: () => Opened,
  openSingle: () => Promise<Opened>,
): void {
  it.each(['another', 'the same'])(
    'runs onceInTransaction() for %s key while a callback of the previous transaction is still running',
    async (which) => {
      const single = await openSingle();
      const [key, callback] = [randomUUID(), new Gate()];
      let abandoned!: Promise<unknown>;
      try {
        const failed = single.transaction(async (tx) => {
          abandoned = onceInTransaction(tx, key, () =>
            callback.pass().then(() => Promise.reject(new Error('declined'))),
          );
          await Promise.race([callback.reached, abandoned]);
          throw new Error('timed out');
        });
        await expect(failed).rejects.toThrow('timed out');
        const following = single.transaction((tx) =>
          onceInTransaction(tx, which === 'another' ? randomUUID() : key, () => 'paid'),
        );
        // Makes a call that waits for the callback fail, instead of hanging.
        const timer = setTimeout(() => callback.open(), 5_000);
        expect(await following.finally(() => clearTimeout(timer))).toEqual({ first: true, result: 'paid' });
      } finally {
        callback.open();
        await expect(abandoned).rejects.toThrow('declined');
        await single.close();
      }
    },
  );

  // After rollback(), an EntityManager runs statements on the pool.
  if (name.includes('MikroORM'))
    it('does not let a callback that outlives its transaction overwrite the record of the next one', async () => {
      const [key, callback] = [randomUUID(), new Gate()];
      const once = (result: string) => library().transaction((tx) => onceInTransaction(tx, key, () => result));
      const em = (library().db as EntityManager).fork();
      await em.begin();
      const abandoned = onceInTransaction(em, key, () => callback.pass().then(() => 'rolled back'));
      await Promise.race([callback.reached, abandoned]);
      await em.rollback();
      await once('paid');
      callback.open();
      await Promise.allSettled([abandoned]);
      expect(await once('again')).toEqual({ first: false, result: 'paid' });
    });

  // Only the calls through a driver's connection queue behind those of its previous transaction.
  if (/^(pg|mysql2)/.test(name))
    it('does not fail onceInTransaction() with the error of a call that a rollback has interrupted', async () => {
      const single = await openSingle();
      try {
        for (let statements = 0; statements < 8; statements += 1) {
          let abandoned!: Promise<unknown>;
          const failed = single.transaction(async (tx, sql) => {
            abandoned = Promise.allSettled([
              lockInTransaction(tx, randomUUID()),
              onceInTransaction(tx, randomUUID(), () => undefined),
            ]);
            for (let count = 0; count < statements; count += 1) await sql('SELECT 1 AS one');
            throw new Error('sold out');
          });
          const following = single.transaction(async (tx) => {
            const outcome = await onceInTransaction(tx, randomUUID(), () => 'paid');
            await abandoned;
            return outcome;
          });
          const [, outcome] = await Promise.all([expect(failed).rejects.toThrow('sold out'), following]);
          expect(outcome).toEqual({ first: true, result: 'paid' });
        }
      } finally {
        await single.close();
      }
    });

  it('leaves the next transaction on a connection alone, wherever a rollback interrupts its calls', async () => {
    const single = await openSingle();
    const readTimeout = () => single.transaction((_, sql) => sql(selectLockTimeout(dialect)));

    async function rollBackAfter(statements: number): Promise<void> {
      const keys = [randomUUID(), randomUUID()];
      let calls: Promise<unknown>[] = [];
      let isOver = false;
      const late: string[] = [];
      const failed = single.transaction(async (tx, sql) => {
        calls = keys.map((key) => lockInTransaction(tx, key).then(() => isOver && late.push(key)));
        for (const call of calls) call.catch(() => undefined);
        for (let count = 0; count < statements; count += 1) await sql('SELECT 1 AS one');
        throw new Error('sold out');
      });
      const open = new Gate();
      const following = single.transaction(async (tx) => {
        isOver = true;
        await lockInTransaction(tx, randomUUID());
        await Promise.allSettled(calls);
        await open.pass();
      });
      try {
        await Promise.all([expect(failed).rejects.toThrow('sold out'), Promise.race([open.reached, following])]);
        await library().transaction(async (other) => {
          for (const key of keys) await lockInTransaction(other, key, { wait: 0 });
        });
      } finally {
        open.open();
        await following;
      }
      expect(late).toEqual([]);
    }

    try {
      const before = await readTimeout();
      for (let statements = 0; statements < 18; statements += 1) await rollBackAfter(statements);
      // Kysely drops the statements that are queued at a rollback, including the one that restores MySQL's timeout.
      if (name !== 'Kysely' || dialect !== 'mysql') expect(await readTimeout()).toEqual(before);
    } finally {
      await single.close();
    }
  });
}

import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import {
  lockInTransaction,
  onceInTransaction,
  LockTransactionError,
  type TransactionLockMode,
  type TransactionSource,
} from '../../../lib/transaction/index.js';
import { openSession } from '../../../lib/transaction/transaction-session.js';
import type { MakeClient, TestClient } from './test-client.js';
import { until } from '../../support/time.js';

/** Defines the tests for every supported library, in every mode. The tables must exist. */
export function everyClient(
  name: string,
  make: MakeClient,
  modes: readonly TransactionLockMode[],
  url: () => string,
  shareAnOrigin = false,
) {
  // The state of the transaction depends on the server, and only MySQL has no advisory locks.
  const afterDeadlock = modes.includes('advisory') ? 'usable' : 'rolled-back';
  describe(name, () => {
    let client: TestClient;
    beforeAll(async () => {
      client = await make(url());
    });
    afterAll(() => client.close());

    it('runs the callback once per key across transactions, and again after a rollback', async () => {
      const id = randomUUID();
      await client.transaction((_, sql) => sql(`INSERT INTO counter (id, value) VALUES ('${id}', 0)`));
      let failures = 2;
      const once = () =>
        client.transaction((tx, sql) =>
          onceInTransaction(tx, `callback:${id}`, async () => {
            await sql(`UPDATE counter SET value = value + 1 WHERE id = '${id}'`);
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
      const [row] = await client.transaction((_, sql) => sql(`SELECT value FROM counter WHERE id = '${id}'`));
      expect(Number(row!['value'])).toBe(1);
    });

    it('runs one callback per key for concurrent calls in one transaction', async () => {
      const [a, b] = [randomUUID(), randomUUID()];
      let runs = 0;
      const callAll = () =>
        client.transaction((tx) =>
          Promise.all([a, a, b].map(async (key) => (await onceInTransaction(tx, key, () => (runs += 1))).result)),
        );
      expect(await callAll()).toEqual([1, 1, 2]);
      expect(await callAll()).toEqual([1, 1, 2]);
    });

    it('keeps its record when expired records are deleted while the callback runs', async () => {
      const id = randomUUID();
      const once = (retain: number, during = async () => {}) =>
        client.transaction((tx) => onceInTransaction(tx, `old:${id}`, during, { retain }));
      const [column, now] = modes.includes('advisory') ? ['key', 'now()'] : ['record_key', 'UTC_TIMESTAMP(6)'];
      const text = `DELETE FROM distributed_lock_once WHERE ${column} = 'old:${id}' AND expires_at < ${now}`;
      let deleted: Promise<unknown> | undefined;
      let settled = false;
      const running = modes.includes('advisory')
        ? 'SELECT pid FROM pg_locks WHERE NOT granted'
        : `SELECT ID FROM information_schema.PROCESSLIST WHERE INFO LIKE 'DELETE %${id}%'`;
      const untilDeleteArrives = () =>
        until(async () => settled || (await client.transaction((_, sql) => sql(running))).length > 0);
      await once(1);
      await sleep(20);
      const second = await once(60_000, async () => {
        deleted = client.transaction((_, sql) => sql(text)).finally(() => (settled = true));
        await untilDeleteArrives();
      });
      await deleted;
      expect([second.first, (await once(60_000)).first]).toEqual([true, false]);
    });

    describe.each(modes)('%s', (mode) => {
      it('loses no update of a counter under ten concurrent transactions', async () => {
        const id = randomUUID();
        await client.transaction((_, sql) => sql(`INSERT INTO counter (id, value) VALUES ('${id}', 0)`));
        const add = () =>
          client.transaction(async (tx, sql) => {
            await lockInTransaction(tx, `counter:${id}`, { mode, wait: '20s' });
            const [row] = await sql(`SELECT value FROM counter WHERE id = '${id}'`);
            await sql(`UPDATE counter SET value = ${Number(row!['value']) + 1} WHERE id = '${id}'`);
          });
        await Promise.all(
          Array.from({ length: 10 }, async () => {
            for (let turn = 0; turn < 2; turn += 1) await add();
          }),
        );
        const [row] = await client.transaction((_, sql) => sql(`SELECT value FROM counter WHERE id = '${id}'`));
        expect(Number(row!['value'])).toBe(20);
      });

      it('is held until commit or rollback', async () => {
        for (const end of ['commit', 'rollback'] as const) {
          const key = `held:${randomUUID()}`;
          const other = (): Promise<unknown> =>
            client.transaction((tx) => lockInTransaction(tx, key, { mode, wait: 0 }));
          const held = client.transaction(async (tx) => {
            await lockInTransaction(tx, key, { mode });
            await expect(other()).rejects.toMatchObject({ code: LockErrorCode.Contended, key });
            if (end === 'rollback') throw new Error('roll back');
          });
          await held.catch((error: unknown) => expect((error as Error).message).toBe('roll back'));
          await expect(other()).resolves.toMatchObject({ key, fencingToken: undefined });
        }
      });

      it('leaves the transaction usable when the wait times out', async () => {
        const key = `usable:${randomUUID()}`;
        const id = randomUUID();
        await client.transaction(async (holder) => {
          await lockInTransaction(holder, key, { mode });
          await client.transaction(async (tx, sql) => {
            await sql(`INSERT INTO counter (id, value) VALUES ('${id}', 7)`);
            const start = performance.now();
            await expect(lockInTransaction(tx, key, { mode, wait: 100 })).rejects.toMatchObject({
              code: LockErrorCode.Contended,
            });
            expect(performance.now() - start).toBeGreaterThan(90);
            await sql(`UPDATE counter SET value = 8 WHERE id = '${id}'`);
            await lockInTransaction(tx, `${key}:another`, { mode });
          });
        });
        const [row] = await client.transaction((_, sql) => sql(`SELECT value FROM counter WHERE id = '${id}'`));
        expect(Number(row!['value'])).toBe(8);
      });

      it('acquires at once a key that the transaction already holds', async () => {
        const key = `again:${randomUUID()}`;
        await client.transaction(async (tx) => {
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
          client.transaction(async (tx) => {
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

      it('draws a larger fencing token from each hold, also after a rollback', async () => {
        const key = `fence:${randomUUID()}`;
        const tokens: bigint[] = [];
        for (const fail of [false, true, true, false]) {
          await client
            .transaction(async (tx) => {
              const { fencingToken } = await lockInTransaction(tx, key, { mode, fencing: true });
              tokens.push(fencingToken!);
              if (fail) throw new Error('roll back');
            })
            .catch(() => undefined);
        }
        expect(tokens).toHaveLength(4);
        expect([...new Set(tokens)].sort((a, b) => Number(a - b))).toEqual(tokens);
      });
    });

    it('refuses a transaction that has ended, by commit or by rollback', async () => {
      for (const end of ['commit', 'rollback'] as const) {
        let kept: TransactionSource | undefined;
        const ended = client.transaction(async (tx, sql) => {
          kept = tx;
          await sql('SELECT 1');
          if (end === 'rollback') throw new Error('roll back');
        });
        await ended.catch(() => undefined);
        await expect(lockInTransaction(kept!, 'k')).rejects.toMatchObject({
          code: LockErrorCode.Options,
          message: expect.stringMatching(/ended already|not in a transaction/),
        });
      }
    });

    it('rejects anything but an open transaction, and lists what is accepted', async () => {
      for (const [what, tx] of Object.entries(await client.notTransactions())) {
        const refused = lockInTransaction(tx as TransactionSource, 'nobody');
        await expect(refused.catch((error: unknown) => ({ what, error }))).resolves.toMatchObject({
          what,
          error: {
            code: LockErrorCode.Options,
            message: expect.stringMatching(what === 'a Pool' ? /a Pool of.* Pass a c/ : /Pass|not in a transaction/),
          },
        });
        await expect(onceInTransaction(tx as TransactionSource, 'nobody', () => 1)).rejects.toThrow(
          /^onceInTransaction\(\): /,
        );
      }
    });

    if (shareAnOrigin) {
      it('recognizes that the transactions of one pool share a server', async () => {
        const origin = (): Promise<object> => client.transaction(async (tx) => openSession(tx, 'test').origin);
        const [first, second] = [await origin(), await origin()];
        expect(first).toBe(second);
        const another = await make(url());
        try {
          expect(await another.transaction(async (tx) => openSession(tx, 'test').origin)).not.toBe(first);
        } finally {
          await another.close();
        }
      });
    }
  });
}

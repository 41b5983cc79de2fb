import { afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { onceInTransaction, type OnceOptions } from '../../../lib/transaction/index.js';
import type { Connection } from './concurrent-work.js';
import { onceRepeats } from './repeats.js';

const SQL = {
  postgres: { key: 'key', minutesLeft: 'extract(epoch FROM expires_at - now()) / 60' },
  mysql: { key: 'record_key', minutesLeft: 'TIMESTAMPDIFF(SECOND, UTC_TIMESTAMP(), expires_at) / 60' },
};

/** Defines the tests of the records of `onceInTransaction()` on a server. */
export function onceRecords(dialect: keyof typeof SQL, connect: () => Promise<Connection>): void {
  describe('a record of onceInTransaction()', () => {
    let mine: Connection;
    let other: Connection;
    beforeAll(async () => void ([mine, other] = [await connect(), await connect()]));
    afterEach(() => Promise.all([mine.sql('ROLLBACK'), other.sql('ROLLBACK')]));

    async function commit(key: string, result: string, options: OnceOptions = {}) {
      await other.sql('BEGIN');
      const outcome = await onceInTransaction(other.tx(), key, options, () => result);
      await other.sql('COMMIT');
      return outcome;
    }

    onceRepeats(() => mine);

    it('waits for the transaction that has its UUID in the other case', async () => {
      const key = `a${randomUUID().slice(1)}`;
      await Promise.all([mine.sql('BEGIN'), other.sql('BEGIN')]);
      await onceInTransaction(other.tx(), key, () => 'paid');
      const call = (options: OnceOptions) => onceInTransaction(mine.tx(), key.toUpperCase(), options, () => 'again');
      await expect(call({ wait: 0 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
      const waiting = call({ wait: '1m' });
      await other.sql('COMMIT');
      expect(await waiting).toEqual({ first: false, result: 'paid' });
    });

    // Only MySQL locks both.
    if (dialect === 'mysql')
      it('has one wait for both spellings of its key', async () => {
        const [key, third] = [`a${randomUUID().slice(1)}`, await connect()];
        await Promise.all([mine, other, third].map((each) => each.sql('BEGIN')));
        await onceInTransaction(other.tx(), key, () => 'paid');
        // This transaction is left with only the lock of the upper case.
        await onceInTransaction(third.tx(), key.toUpperCase(), { wait: 0 }, jest.fn()).catch(() => undefined);
        const failure = onceInTransaction(mine.tx(), key.toUpperCase(), { wait: '3s' }, jest.fn()).catch(
          (error: unknown) => error,
        );
        await sleep(2_000);
        await third.sql('ROLLBACK');
        expect(await failure).toMatchObject({ code: 'LOCK_CONTENDED', key: `once:${key}` });
        expect(((await failure) as { waited: number }).waited).toBeLessThan(2_900);
      });

    it('belongs to one key, compared byte by byte', async () => {
      const base = `key:${randomUUID()}`;
      const long = base.padEnd(2_047, 'x');
      const keys = [base, base.toUpperCase(), `${base} `, `${base}\0`, `${base}\u{FFFD}`, long, `${long}y`];
      for (const key of keys) expect((await commit(key, 'paid')).first).toBe(true);
    });

    it.each([
      ['30 days by default', {}, 30 * 24 * 60],
      ['retain', { retain: '1h' }, 60],
    ] as const)('is valid for %s', async (_, options, minutes) => {
      const key = randomUUID();
      await commit(key, 'paid', options);
      const { key: column, minutesLeft } = SQL[dialect];
      const [row] = await mine.sql(
        `SELECT ${minutesLeft} AS minutes FROM distributed_lock_once WHERE ${column} = '${key}'`,
      );
      expect(Number(row!['minutes'])).toBeCloseTo(minutes, 0);
    });

    it('keeps the callback from running in a transaction whose snapshot is older than it', async () => {
      const [key, callback] = [randomUUID(), jest.fn()];
      await mine.sql(dialect === 'postgres' ? 'BEGIN ISOLATION LEVEL REPEATABLE READ' : 'BEGIN');
      await mine.sql('SELECT COUNT(*) FROM distributed_lock_once');
      await commit(key, 'paid');
      const outcome = await onceInTransaction(mine.tx(), key, callback).catch((error: unknown) => error);
      expect(callback).not.toHaveBeenCalled();
      // MariaDB reports a conflict too, if innodb_snapshot_isolation is on.
      if (dialect === 'postgres' || outcome instanceof Error) expect(outcome).toMatchObject({ reason: 'conflict' });
      else expect(outcome).toEqual({ first: false, result: 'paid' });
    });
  });
}

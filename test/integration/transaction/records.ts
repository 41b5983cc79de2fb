import { afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { onceInTransaction, type OnceOptions } from '../../../lib/transaction/index.js';
import type { Connection } from './concurrent-work.js';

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

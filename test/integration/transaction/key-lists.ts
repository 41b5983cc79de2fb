import { afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import { lockInTransaction, type TransactionLockOptions } from '../../../lib/transaction/index.js';
import type { Connection } from './concurrent-work.js';

interface Database {
  connect(): Promise<Connection>;
  readonly modes: readonly NonNullable<TransactionLockOptions['mode']>[];
  /** Resolves when that many sessions wait for a lock. */
  untilBlocked(count: number): Promise<void>;
}

/** Returns new keys, in sorted order. */
function newKeys(length: number): string[] {
  const run = randomUUID();
  return Array.from({ length }, (_, index) => `${run}:${String(index).padStart(4, '0')}`);
}

/** Defines the tests of `lockInTransaction()` with a list of keys. */
export function keyLists({ connect, modes, untilBlocked }: Database): void {
  describe.each(modes)('a list of keys in mode %s', (mode) => {
    let all: [Connection, Connection, Connection];
    const lock = ({ tx }: Connection, keys: string | string[], options: TransactionLockOptions = {}) =>
      lockInTransaction(tx(), keys, { mode, ...options });
    const begin = async () => {
      for (const { sql } of all) await sql('BEGIN');
      return all;
    };
    const end = async (statement: string) => {
      for (const { sql } of all) await sql(statement);
    };
    const CONTENDED = { code: LockErrorCode.Contended };

    beforeAll(async () => void (all = [await connect(), await connect(), await connect()]));
    afterEach(() => end('ROLLBACK'));

    it('holds each key once, against single keys, until the commit', async () => {
      const [mine, other] = await begin();
      const [a, b] = newKeys(2) as [string, string];
      expect(await lock(mine, [b, a.toUpperCase(), b, a])).toEqual({ key: `${a}, ${b}`, fencingToken: undefined });
      for (const key of [a, b]) await expect(lock(other, key, { wait: 0 })).rejects.toMatchObject(CONTENDED);
      await mine.sql('COMMIT');
      await lock(other, [a, b], { wait: 0 });
    });

    it('fails for one held key, takes none after it, and leaves the transaction usable', async () => {
      const [a, b, c] = newKeys(3) as [string, string, string];
      // Under REPEATABLE READ, MySQL keeps a gap lock for an insert that it has undone.
      await lock((await begin())[0], [a, b, c]);
      await end('COMMIT');
      const [mine, holder, third] = await begin();
      await lock(holder, b);
      await expect(lock(mine, [c, b, a], { wait: 50 })).rejects.toMatchObject({
        ...CONTENDED,
        key: modes.includes('advisory') ? b : `${a} … ${c}`,
      });
      await lock(third, c, { wait: 0 });
      await lock(mine, a, { wait: 0 });
    });

    it('does not deadlock with a list in the opposite order', async () => {
      const keys = newKeys(3);
      await lock((await begin())[0], keys);
      await end('COMMIT');
      const [first, second, holder] = await begin();
      // Unsorted, each would now take one end of the list, and need the other's after the middle.
      await lock(holder, keys[1]!);
      const commit = (each: Connection, list: string[]) =>
        lock(each, list, { wait: '30s' }).then(() => each.sql('COMMIT'));
      const both = Promise.all([commit(first, keys), commit(second, keys.toReversed())]);
      await untilBlocked(2);
      await holder.sql('COMMIT');
      await expect(both).resolves.toHaveLength(2);
    });

    it('has one token, between those of the earlier and the later holders of each key', async () => {
      const keys = newKeys(2);
      const tokens: bigint[] = [];
      for (const each of [...keys, keys, ...keys]) {
        tokens.push((await lock((await begin())[0], each, { fencing: true })).fencingToken!);
        await end('COMMIT');
      }
      expect([...new Set(tokens)].sort((a, b) => Number(a - b))).toEqual(tokens);
    });

    it('can have 1,000 keys, and then waits for no other key', async () => {
      const [unrelated, ...keys] = newKeys(1_001) as [string, ...string[]];
      await lock((await begin())[0], unrelated);
      await end('COMMIT');
      const [mine, other] = await begin();
      await lock(other, unrelated, { ignoreSnapshot: true });
      await lock(mine, keys);
      await expect(lock(other, keys.at(-1)!, { wait: 0 })).rejects.toMatchObject(CONTENDED);
    });
  });
}

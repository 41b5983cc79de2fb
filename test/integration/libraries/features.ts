import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import knex from 'knex';
import { randomUUID } from 'node:crypto';
import type { LockStore, RecordStore } from '../../../lib/core/contract/index.js';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import { fencedRow } from '../../../lib/fencing/index.js';
import {
  lockInTransaction,
  onceInTransaction,
  type SqlClient,
  type SqlDialect,
} from '../../../lib/transaction/index.js';
import { LIBRARIES, type Address, type Opened } from '../../support/orms/libraries.mjs';
import { excludes, openStores } from '../pools/excludes.js';
import { bank } from './bank.js';
import { transactionEvents } from './events.js';
import { keptLocks } from './kept-locks.js';
import { statementCounts } from './statement-counts.js';
import { strangers } from './strangers.js';
import { testTransactions } from './test-transactions.js';
import { abandonedCalls, concurrentTransactions, newPools } from './transactions.js';
import { watchedDrivers } from './watched-drivers.js';

/** One database, and the stores for it. */
export interface Database {
  readonly dialect: SqlDialect;
  /** The tables of {@link applicationTables}, transaction locks and `onceInTransaction()` must exist. */
  readonly address: () => Address;
  /** The options of a store that connects without a library. */
  readonly direct: (library: string) => object;
  readonly store: (options: object) => LockStore;
  readonly records: (options: object) => RecordStore;
  /** The libraries that the server does not support. */
  readonly except?: readonly string[];
}

export const applicationTables = (binary: string): string[] => [
  'CREATE TABLE counter (id VARCHAR(64) PRIMARY KEY, value INT NOT NULL)',
  `CREATE TABLE account (id VARCHAR(64) PRIMARY KEY, balance INT, owner_name VARCHAR(64), photo ${binary}, fence BIGINT)`,
];

// Equal as doubles.
const OLD = 2n ** 62n + 1n;
const NEW = OLD + 1n;

/** Defines the tests of every feature for every library on one database. */
export function everyLibrary({ dialect, address, direct, store, records, except = [] }: Database): void {
  const libraries = Object.entries(LIBRARIES[dialect]).filter(([name]) => !except.includes(name));
  describe.each(libraries)('%s', (name, open) => {
    const { ends, endAll, opened } = openStores();
    let library: Opened;
    /** Only this spec qualifies names. The package must find the schema by itself. */
    const table = (own: string): string => [address().schema ?? [], own].flat().join('.');
    const run = (text: string) => library.transaction((_, sql) => sql(text));

    beforeAll(async () => void (library = await open(address())));
    afterEach(endAll);
    afterAll(() => library.close());

    it('locks: a store excludes one that connects directly', async () => {
      const mine = await opened(store(library.storeOptions));
      await excludes(mine, await opened(store(direct(name))));
      await mine.close();
      await run('SELECT 1 AS one');
    });

    it('records: a response is replayed by a store that connects directly', async () => {
      const [mine, other] = [records(library.storeOptions), records(direct(name))];
      for (const each of [mine, other]) {
        ends.push(() => each.close());
        await each.open();
      }
      const key = randomUUID();
      expect(await mine.acquire(key, 'first', 'print', 10_000)).toEqual({ state: 'acquired' });
      expect(await mine.complete(key, 'first', { paid: true }, 10_000)).toBe(true);
      expect(await other.acquire(key, 'second', 'print', 10_000)).toMatchObject({ response: { paid: true } });
    });

    describe('fencedRow()', () => {
      const account = (db: SqlClient, token: bigint, id: string) =>
        fencedRow(db, token, { table: 'account', where: { id } });
      async function newAccount(): Promise<string> {
        const id = randomUUID();
        await run(`INSERT INTO ${table('account')} (id, balance) VALUES ('${id}', 100)`);
        return id;
      }
      const balanceOf = async (id: string) =>
        Number((await run(`SELECT balance FROM ${table('account')} WHERE id = '${id}'`))[0]!['balance']);

      if (dialect === 'postgres') {
        it('stores a string as the JSON, array or local time that it spells', async () => {
          const name = `typed_${randomUUID().slice(0, 8)}`;
          await run(`CREATE TABLE ${table(name)} (id int, data jsonb, tags text[], due timestamp, fence bigint)`);
          await run(`INSERT INTO ${table(name)} (id) VALUES (1)`);
          const row = fencedRow(library.db, NEW, { table: name, where: { id: 1 } });
          await row.read([]);
          await row.update({ data: '{"paid": true}', tags: '{a,b}', due: '2026-03-01 12:00:00' });
          const stored = await run(`SELECT concat_ws(' ', data, tags[2], due) AS value FROM ${table(name)}`);
          expect(stored[0]!['value']).toBe('{"paid": true} b 2026-03-01 12:00:00');
        });
      }

      it('accepts the latest holder only', async () => {
        const id = await newAccount();
        const [stale, latest] = [account(library.db, OLD, id), account(library.db, NEW, id)];
        await expect(latest.update({ balance: 1 })).rejects.toMatchObject({ code: LockErrorCode.Fenced });
        expect(Number((await stale.read(['balance']))!['balance'])).toBe(100);
        await latest.read([]);
        await latest.update({ balance: 110 });
        await latest.update({ balance: 110 });
        await expect(stale.update({ balance: 101 })).rejects.toMatchObject({ code: LockErrorCode.Fenced });
        await expect(stale.read([])).rejects.toMatchObject({ code: LockErrorCode.Fenced });
        expect(await balanceOf(id)).toBe(110);
        expect(await account(library.db, NEW, 'missing').read([])).toBeUndefined();
      });

      it('writes and reads values that look like placeholders, under the names of the database', async () => {
        const row = account(library.db, NEW, await newAccount());
        const values = { owner_name: `?, $1 :a "b" 'c' \\ é`, photo: Buffer.from([0, 39, 255]), balance: null };
        await row.read([]);
        await row.update(values);
        const found = (await row.read(['owner_name', 'photo', 'balance']))!;
        expect({ ...found, photo: Buffer.from(found['photo'] as Uint8Array) }).toEqual(values);
      });

      it('commits and rolls back with a transaction', async () => {
        const id = await newAccount();
        const write = (balance: number) =>
          library.transaction(async (tx) => {
            await account(tx, NEW, id).read([]);
            await account(tx, NEW, id).update({ balance });
            if (balance < 0) throw new Error('roll back');
          });
        await write(7);
        await expect(write(-1)).rejects.toThrow('roll back');
        expect(await balanceOf(id)).toBe(7);
      });
    });

    describe('onceInTransaction()', () => {
      it('runs the callback again after a rollback, but not after a commit', async () => {
        const key = `${randomUUID()} ? $1 é`;
        const once = (callback: () => unknown) => library.transaction((tx) => onceInTransaction(tx, key, callback));
        await expect(once(() => Promise.reject(new Error('roll back')))).rejects.toThrow('roll back');
        expect(await once(() => ({ paid: 5n }))).toEqual({ first: true, result: { paid: 5n } });
        expect(await once(() => 'again')).toEqual({ first: false, result: { paid: 5n } });
      });

      it('runs one callback per key for concurrent calls in one transaction', async () => {
        const [a, b] = [randomUUID(), randomUUID()];
        let runs = 0;
        const callAll = () =>
          library.transaction((tx) =>
            Promise.all([a, a, b].map(async (key) => (await onceInTransaction(tx, key, () => (runs += 1))).result)),
          );
        expect(await callAll()).toEqual([1, 1, 2]);
        expect(await callAll()).toEqual([1, 1, 2]);
      });
    });

    async function refusesOutsideTransaction(tx: unknown): Promise<void> {
      const refusal = (callSite: string) => ({
        code: LockErrorCode.Options,
        message: expect.stringMatching(new RegExp(`^${callSite}\\(\\): tx is .*\\. (Pass|Run) `)),
      });
      let runs = 0;
      await expect(onceInTransaction(tx as SqlClient, 'k', () => (runs += 1))).rejects.toMatchObject(
        refusal('onceInTransaction'),
      );
      expect(runs).toBe(0);
      if (dialect === 'sqlite') return;
      await expect(lockInTransaction(tx as SqlClient, 'k')).rejects.toMatchObject(refusal('lockInTransaction'));
    }

    it('refuses an object that is not a transaction, and names the fix', async () => {
      for (const tx of [library.db, ...(library.notTransactions ?? [])]) await refusesOutsideTransaction(tx);
    });

    // postgres.js reports an ended transaction as a closed connection.
    if (!name.includes('postgres.js'))
      it.each(['commit', 'rollback'])('refuses a transaction after its %s', async (end) => {
        let kept: unknown;
        const ended = library.transaction(async (tx) => {
          kept = tx;
          if (end === 'rollback') throw new Error('roll back');
        });
        await ended.catch(() => undefined);
        await refusesOutsideTransaction(kept);
      });

    if (dialect === 'sqlite') {
      it('lockInTransaction() is refused, because SQLite has no lock for one key', async () => {
        await expect(library.transaction((tx) => lockInTransaction(tx, 'k'))).rejects.toThrow(
          /around the whole transaction/,
        );
      });
    } else {
      concurrentTransactions(dialect, () => library, table);
      const openSingle = () => open({ ...address(), connections: 1 });
      newPools(name, () => library, openSingle, table);
      abandonedCalls(dialect, name, () => library, openSingle);
    }
  });

  if (dialect !== 'sqlite') {
    const names = libraries.map(([name]) => name);
    // First, because the next leaves the drivers watched.
    strangers(dialect, address, names);
    statementCounts(dialect, address, names);
    bank(dialect, address, names);
    keptLocks(dialect, address, names);
    watchedDrivers(dialect, address, names);
    transactionEvents(dialect, address);
    // Last, because it lasts for the rest of the file.
    testTransactions(dialect, address, names);

    it('connects with settings whose password is not enumerable', async () => {
      const { host, port, user, password, database } = address();
      const db = knex({
        client: dialect === 'mysql' ? 'mysql2' : 'pg',
        connection: { host, port, user, password, database },
      });
      const mine = store({ ...direct(''), connection: db.client.config.connection });
      await mine.open().finally(() => Promise.all([mine.close(), db.destroy()]));
    });
  }
}

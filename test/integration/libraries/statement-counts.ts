import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { Installation } from '../../../lib/instrumentation/index.js';
import { lockInTransaction, onceInTransaction, type SqlClient } from '../../../lib/transaction/index.js';
import { onMysql } from '../../../tools/servers/mysql-server.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import { LIBRARIES, type Address, type Opened } from '../../support/orms/libraries.mjs';
import { ormsAmong } from '../../support/orms/transactions.mjs';
import { abandonedCalls, concurrentTransactions } from './transactions.js';

type Call = (tx: SqlClient) => Promise<unknown>;

/** Defines the tests of the round trips of calls without contention. From here on, the drivers are watched. */
export function statementCounts(dialect: 'postgres' | 'mysql', address: () => Address, names: readonly string[]): void {
  // An adapter lasts for one transaction, and so checks the tables in each. The driver mariadb is not watched.
  const except = dialect === 'postgres' ? /adapter/ : /adapter|Sequelize on mariadb|Prisma/;
  const counted = names.filter((name) => !except.test(name));

  describe.each(counted)('the round trips through %s', (name) => {
    let proxy: TcpProxy;
    let library: Opened;
    const [{ orm } = { orm: undefined }] = ormsAmong([name]);

    function readCommitted(body: Call): Promise<unknown> {
      if (orm) return orm.transaction(library.db, 'READ COMMITTED', (tx) => body(tx as SqlClient));
      return library.transaction(async (tx, sql) => {
        if (dialect === 'mysql')
          for (const text of ['COMMIT', 'SET TRANSACTION ISOLATION LEVEL READ COMMITTED', 'BEGIN']) await sql(text);
        return body(tx);
      });
    }
    const count = (call: Call) =>
      readCommitted(async (tx) => {
        const before = proxy.roundTrips;
        await call(tx);
        return proxy.roundTrips - before;
      });
    /** With a new key, and then with the same. */
    const twice = async (call: Call) => [await count(call), await count(call)];

    beforeAll(async () => {
      proxy = await TcpProxy.start(address().port);
      library = await LIBRARIES[dialect][name]!({ ...address(), port: proxy.port, connections: 1 });
      new Installation().watchDrivers();
      // The first calls of a pool check its tables.
      await count((tx) => onceInTransaction(tx, randomUUID(), () => undefined));
      await count((tx) => lockInTransaction(tx, randomUUID(), { mode: 'row', fencing: true }));
    });
    afterAll(() => library.close().finally(() => proxy.stop()));

    const expected =
      dialect === 'postgres'
        ? { lock: name === 'pg' ? 1 : 2, fenced: 3, once: [3, 2] }
        : { lock: onMysql ? 4 : 2, fenced: onMysql ? 7 : 5, once: onMysql ? [6, 6] : [4, 4] };

    it.each([1, 10])('are few for a lock on %d keys', async (length) => {
      const keys = Array.from({ length }, () => randomUUID());
      expect(await twice((tx) => lockInTransaction(tx, keys))).toEqual([expected.lock, expected.lock]);
      expect(await count((tx) => lockInTransaction(tx, keys, { mode: 'row', fencing: true }))).toBe(expected.fenced);
    });

    it('are few for the first call of onceInTransaction(), and for its replay', async () => {
      const key = randomUUID();
      expect(await twice((tx) => onceInTransaction(tx, key, () => 'paid'))).toEqual(expected.once);
    });
  });

  // Only on MySQL does the watch change the statements.
  if (dialect === 'mysql')
    describe.each(counted)('%s, with its driver watched', (name) => {
      const open = LIBRARIES.mysql[name]!;
      let library: Opened;
      beforeAll(async () => {
        library = await open(address());
        new Installation().watchDrivers();
      });
      afterAll(() => library.close());

      concurrentTransactions(dialect, () => library, String);
      abandonedCalls(
        dialect,
        name,
        () => library,
        async () => {
          const single = await open({ ...address(), connections: 1 });
          // Only the later calls of a pool rely on the watch.
          await single.transaction((tx) => lockInTransaction(tx, randomUUID()));
          return single;
        },
      );
    });
}

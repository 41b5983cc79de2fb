import { describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { LockService } from '../../../lib/index.js';
import { allowTestTransaction } from '../../../lib/testing/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { Accounts, compileBank, ONCE, sqlLedger } from '../../support/nest/withdrawals.js';
import { LIBRARIES, type Address } from '../../support/orms/libraries.mjs';
import { ormsAmong } from '../../support/orms/transactions.mjs';
import { isWatched } from './watched-drivers.js';

const ADVICE = /allowTestTransaction\(\) from 'nestjs-distributed-lock\/testing'/;

/** Defines the tests of `allowTestTransaction()`. It needs the table `counter`, and ends the check of arguments. */
export function testTransactions(
  dialect: 'postgres' | 'mysql',
  address: () => Address,
  names: readonly string[],
): void {
  const cleanUps = useCleanUps();

  describe.each(ormsAmong(names))("a test's own transaction of $name", ({ name, orm }) => {
    async function start() {
      const library = await LIBRARIES[dialect][name]!(address());
      cleanUps.push(() => library.close());
      const app = await compileBank(sqlLedger(address)(orm.query), {
        providers: [{ provide: 'db', useValue: library.db }],
      });
      cleanUps.push(() => app.close());
      const [locks, accounts] = [app.get(LockService), app.get(Accounts)];
      async function expectAllowed(tx: object): Promise<void> {
        const id = randomUUID();
        const unpassed = () => locks.withLock(id, () => accounts.unlocked(tx, id));
        expect([await accounts.withdraw(tx, id), await unpassed()]).toEqual(ONCE);
        expect(await accounts.withdrawOnce(tx, randomUUID())).toBe('paid');
        expect(await locks.inspect(`account:${id}`)).toBeUndefined();
      }
      return { db: library.db, accounts, expectAllowed };
    }

    it('is allowed inside its callback', async () => {
      const { db, accounts, expectAllowed } = await start();
      await orm.transaction(db, 'REPEATABLE READ', async (tx) => {
        await expect(accounts.withdraw(tx, 'a')).rejects.toThrow(ADVICE);
        await expect(accounts.withdrawOnce(tx, 'a')).rejects.toThrow(ADVICE);
        allowTestTransaction();
        await expectAllowed(tx);
      });
    });

    it('is allowed outside its callback', async () => {
      const { db, expectAllowed } = await start();
      const [begun, tested] = [Promise.withResolvers<object>(), Promise.withResolvers<undefined>()];
      const ended = orm.transaction(db, undefined, (tx) => (begun.resolve(tx), tested.promise));
      const tx = await begun.promise;
      allowTestTransaction();
      await expectAllowed(tx).finally(() => (tested.resolve(undefined), ended));
    });

    const { begin } = orm;
    if (begin === undefined) return;

    it('is allowed if it is manual, but not a later one on a watched driver', async () => {
      const { db, accounts, expectAllowed } = await start();
      const { tx, commit } = await begin(db, undefined);
      allowTestTransaction();
      await orm.savepoint?.(db, tx, expectAllowed);
      await expectAllowed(tx).finally(commit);
      if (!isWatched(dialect, name)) return;
      const later = await begin(db, undefined);
      await expect(accounts.withdraw(later.tx, 'a').finally(later.commit)).rejects.toThrow(ADVICE);
    });
  });
}

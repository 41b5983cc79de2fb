// postgres.js runs the callback of each transaction in a diagnostics channel, so none of its instances is wrapped.
import { tracingChannel } from 'node:diagnostics_channel';
import { Transaction, TransactionScope } from '../../core/engine/transactions/transaction.js';
import { stepOf } from '../../sql-access/libraries/common/driver.js';

const { start, asyncStart } = tracingChannel<{ readonly mode: string }, unknown>('postgres:transaction');
const transactions = new WeakMap<object, Transaction>();
const onEnd = (message: unknown): void => void transactions.get(message as object)?.end();

let applications = 0;
let unbind: () => void;

/** @returns a function that stops following them. The channel would keep the modules of each test file in memory. */
export function followPostgresJs(): () => void {
  if ((applications += 1) === 1) {
    asyncStart.subscribe(onEnd);
    unbind = TransactionScope.bindTo(start, (message) => {
      // A library that is followed itself is beginning it.
      if (TransactionScope.current()?.kind === 'hooks') return undefined;
      const transaction = transactions.getOrInsert(message, new Transaction());
      transaction.isolationLevel = stepOf(`BEGIN ${message.mode}`).level;
      return transaction;
    });
  }
  return () => {
    if ((applications -= 1) > 0) return;
    asyncStart.unsubscribe(onEnd);
    unbind();
  };
}

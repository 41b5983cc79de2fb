import { importLibrary } from '../support/import-library.mjs';
import { openContestant, ours } from './index.mjs';
import { DRIVERS, openTransactions } from './transactions.mjs';

export default async function (context, { store }) {
  const { lockInTransaction, onceInTransaction } = await importLibrary('/transaction');
  const { [`${store}Schema`]: schemaOf } = await importLibrary(`/${store}`);
  const schema = ['transaction', 'once'].flatMap((feature) => schemaOf({ feature }));
  // As in an application, LockModule watches the driver from its start. Its store has no part in these locks.
  await import(DRIVERS[store]);
  const application = await openContestant(ours('memory'), context);
  const { inTransaction, close } = await openTransactions(context, store, schema);
  return {
    withLock: (keys, body) =>
      inTransaction(async (tx) => {
        await lockInTransaction(tx, keys);
        return body();
      }),
    runOnce: (key, payload, body) => inTransaction(async (tx) => (await onceInTransaction(tx, key, body)).result),
    close: () => Promise.all([close(), application.close()]),
  };
}

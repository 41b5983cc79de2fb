import { hash } from 'node:crypto';
import { openTransactions } from '../transactions.mjs';

const hashOf = (key) => hash('sha256', key, 'buffer');

const DIALECTS = {
  postgres: {
    schema: ['CREATE TABLE IF NOT EXISTS bare_once (id bytea PRIMARY KEY, result text)'],
    lock: (tx, id) => tx.query('SELECT pg_advisory_xact_lock($1)', [id.readBigInt64BE()]),
    reserve: async (tx, id) =>
      (await tx.query('INSERT INTO bare_once (id) VALUES ($1) ON CONFLICT DO NOTHING', [id])).rowCount,
    read: async (tx, id) => (await tx.query('SELECT result FROM bare_once WHERE id = $1', [id])).rows,
    write: (tx, id, result) => tx.query('UPDATE bare_once SET result = $1 WHERE id = $2', [result, id]),
  },
  mysql: {
    schema: [
      'CREATE TABLE IF NOT EXISTS bare_tx (id BINARY(32) PRIMARY KEY)',
      'CREATE TABLE IF NOT EXISTS bare_once (id BINARY(32) PRIMARY KEY, result MEDIUMTEXT)',
    ],
    lock: (tx, id) => tx.query('INSERT INTO bare_tx VALUES (?) ON DUPLICATE KEY UPDATE id = id', [id]),
    reserve: async (tx, id) => (await tx.query('INSERT IGNORE INTO bare_once (id) VALUES (?)', [id]))[0].affectedRows,
    read: async (tx, id) => (await tx.query('SELECT result FROM bare_once WHERE id = ?', [id]))[0],
    write: (tx, id, result) => tx.query('UPDATE bare_once SET result = ? WHERE id = ?', [result, id]),
  },
};

/** One statement for a lock, and two for a record. It limits no wait, and checks neither the server nor a snapshot. */
export default async function (context, { store }) {
  const { schema, lock, reserve, read, write } = DIALECTS[store];
  const { inTransaction, close } = await openTransactions(context, store, schema);
  return {
    withLock: (keys, body) =>
      inTransaction(async (tx) => {
        for (const key of keys) await lock(tx, hashOf(key));
        return body();
      }),
    runOnce: (key, payload, body) =>
      inTransaction(async (tx) => {
        const id = hashOf(key);
        if ((await reserve(tx, id)) === 0) return JSON.parse((await read(tx, id))[0].result);
        const result = await body();
        await write(tx, id, JSON.stringify(result));
        return result;
      }),
    close,
  };
}

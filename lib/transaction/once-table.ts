// Locks, reads and writes the rows of onceInTransaction() on each database.
import { setImmediate } from 'node:timers';
import { detailOf, LockContendedError, LockUnavailableError } from '../core/errors/index.js';
import { canonicalKey } from '../core/keys/index.js';
import { transactionOf, type Executor, type SqlClient, type TransactionExecutor } from '../sql-access/executor.js';
import { hexHash, hexText } from '../sql-access/key-hash.js';
import { saysTransactionEnded, serverError, sqliteSays } from '../sql-access/library-errors.js';
import { later, NOW } from '../sql-access/mysql-fragments.js';
import { displayText } from '../sql-access/postgres-fragments.js';
import { readText } from '../sql-access/results.js';
import type { Row } from '../sql-access/tables/declaration.js';
import { identifyTransaction, lockInSession } from './lock-in-transaction.js';
import { watchedPools } from './mysql-transaction-lock.js';
import { ABORTED_TRANSACTION, ended, LockTransactionError, notInTransaction } from './transaction-errors.js';
import { rowsOf, type PiggybackedWork } from './transaction-lock.js';
import type { TransactionLockSettings } from './transaction-options.js';

export const CALL_SITE = 'onceInTransaction()';
const SERIALIZATION_FAILURE = '40001';

export interface OnceTable {
  readonly transaction: string;
  readonly name: string;
  /** Whether `read()` takes long enough to notice a rollback that the caller is about to send. */
  readonly detectsRollback: boolean;
  /** Must be called at once. @param isFirst whether no other call of the transaction precedes this one */
  readonly onQueued?: (isFirst: boolean) => void;
  /** Locks the key's canonical row, and returns its result. 0.1.0 stored that under the key as it was spelled. */
  read(): Promise<string | undefined>;
  write(stored: string): Promise<unknown>;
}

interface TableSettings {
  /** The quoted name. */
  readonly table: string;
  /** In ms. */
  readonly retain: number;
  /** Not canonical, but as the caller spelled it. */
  readonly key: string;
}

// PostgreSQL and MySQL

/** A row with an empty result belongs to an unfinished call, and is no record. */
interface RecordStatements {
  readonly lockAndRead: (
    session: TransactionExecutor,
    settings: TransactionLockSettings,
    request: TableSettings,
    early?: Pick<PiggybackedWork, 'onIdentified'> & { readonly goesOn: Promise<boolean> },
  ) => Promise<string | undefined>;
  readonly write: (table: string, id: string, result: string, ms: number) => string;
}

// All values are hexadecimal or base64, apart from '-' and '.', so they cannot inject SQL.
const POSTGRES: RecordStatements = {
  // The no-op update still locks the row, so that it cannot be deleted as expired before the result is written.
  async lockAndRead(session, settings, { table, key: spelled }, early) {
    const key = canonicalKey(spelled);
    const idOf = (each: string): string => `decode('${hexHash(each)}', 'hex')`;
    let rows: readonly Row[] = [];
    let rowError: unknown;
    const runLast = async (outcome: string): Promise<readonly Row[]> => {
      const insert = `INSERT INTO ${table} (id, key, result, expires_at)
        SELECT ${idOf(key)}, ${displayText(`'${hexText(key)}'`)}, '', clock_timestamp() FROM outcome WHERE held
        ON CONFLICT (id) DO UPDATE SET id = excluded.id WHERE false`;
      const select = `SELECT code, message, taken, coalesce((
          SELECT result FROM ${table} WHERE id IN (${idOf(key)}, ${idOf(spelled)})
          AND result <> '' AND expires_at > clock_timestamp() LIMIT 1
        ), '') AS result FROM outcome`;
      const start = `WITH outcome AS (${outcome})`;
      const reply = session.mayNestQueries
        ? session.execute(`${start} ${insert}`).then(() => session.query(`${start} ${select}`))
        : session.query(`${start}, reserved AS (${insert}) ${select}`);
      const reserved = await reserve(reply, key).catch((error: unknown) => {
        if ((serverError(error).state ?? ABORTED_TRANSACTION) !== ABORTED_TRANSACTION) rowError = error;
        throw error;
      });
      return (rows = rowsOf(reserved, CALL_SITE));
    };
    await lockInSession(session, [`once:${key}`], settings, { ...early, runLast }).catch((error: unknown) => {
      // The lock would report an error of the row, such as a deadlock, as an outage. Retries need the driver's code.
      throw rowError ?? error;
    });
    return readResult(rows, key);
  },
  write: (table, id, result, ms) =>
    `UPDATE ${table} SET result = '${result}', expires_at = clock_timestamp() + ${ms} * interval '1 millisecond'
     WHERE id = decode('${id}', 'hex')`,
};

// MariaDB's mode EMPTY_STRING_IS_NULL turns an empty literal into NULL.
const MYSQL_EMPTY = 'SPACE(0)';
/**
 * The affected rows of the two-row insert, if the key has no record. An insert counts one, a change two, and no change
 * at most one. A record's expiry moves by a microsecond twice, so it counts four, even if a trigger changes it too.
 */
const WAS_RESET = 3;

const MYSQL: RecordStatements = {
  // MySQL cannot read a row that is not reserved: that would either lock a gap, or start the snapshot.
  async lockAndRead(session, settings, { table, retain, key: spelled }, early) {
    const deadline = performance.now() + settings.wait;
    let { wait } = settings;
    for (const key of new Set([spelled, canonicalKey(spelled)])) {
      await lockInSession(session, [`once:${key}`], { ...settings, wait }, early);
      if (early && !(await early.goesOn)) break;
      // A new row is inserted as expired, and reset by its copy, so that the count tells it from a record. It must not
      // look expired while the callback runs: a clean-up would lock its index entry and wait for the row, and so
      // deadlock with the write.
      const row = `(X'${hexHash(key)}', CONVERT(X'${hexText(key)}' USING utf8mb4), ${MYSQL_EMPTY}, ${NOW})`;
      // Not through afterOthers(): behind a lock that fails, the call would continue after the caller's rollback.
      const reserved = session.execute(
        `INSERT INTO ${table} (id, record_key, result, expires_at) VALUES ${row}, ${row}
         ON DUPLICATE KEY UPDATE result = IF(expires_at > ${NOW}, result, ${MYSQL_EMPTY}),
           expires_at = IF(expires_at > ${NOW},
             expires_at + INTERVAL (LENGTH(result) > 0) MICROSECOND, ${later(`${retain}`)})`,
      );
      if (Number(await reserve(reserved, key)) !== WAS_RESET) {
        // A locking read sees what was committed since the transaction's snapshot. The row exists: no gap is locked.
        const read = `SELECT result FROM ${table} WHERE id = X'${hexHash(key)}' AND expires_at > ${NOW} FOR UPDATE`;
        const result = readResult(rowsOf(await session.query(read), CALL_SITE), key);
        if (result !== undefined) return result;
      }
      wait = Math.max(0, deadline - performance.now());
    }
    return undefined;
  },
  write: (table, id, result, ms) =>
    `UPDATE ${table} SET result = '${result}', expires_at = ${later(`${ms}`)} WHERE id = X'${id}'`,
};

/**
 * The transaction's identifier by connection, for one iteration of the event loop. Calls that start together share one
 * request, so that none continues after another has timed out. A later call may belong to the next transaction.
 */
const identities = new WeakMap<object, Promise<string>>();

/**
 * @param isAlone whether `tx` has no other call. The lock then starts early, and identifies the transaction without a
 * further round trip. It stops there if a call through another object precedes it
 */
export async function serverTable(
  session: TransactionExecutor,
  settings: TransactionLockSettings,
  request: TableSettings,
  isAlone: boolean,
): Promise<OnceTable> {
  const { connection, dialect } = session;
  const { table, retain, key } = request;
  const { lockAndRead, write } = dialect === 'postgres' ? POSTGRES : MYSQL;
  const { promise: goesOn, resolve: onQueued } = Promise.withResolvers<boolean>();
  let early: Promise<string | undefined> | undefined;
  const identity = identities.getOrInsertComputed(connection, () => {
    setImmediate(() => identities.delete(connection));
    const startsEarly = isAlone && (dialect === 'postgres' || watchedPools.has(session.origin));
    if (!startsEarly) return identifyTransaction(session, key, settings);
    return new Promise((resolve, reject) => {
      const onIdentified = (transaction: string): Promise<boolean> => {
        resolve(transaction);
        return goesOn;
      };
      early = lockAndRead(session, settings, request, { onIdentified, goesOn });
      early.catch(reject);
    });
  });
  return {
    transaction: await identity,
    name: table,
    detectsRollback: true,
    onQueued,
    read: async () => (early && (await goesOn) ? early : lockAndRead(session, settings, request)),
    write: (stored) => session.execute(write(table, hexHash(canonicalKey(key)), stored, retain)),
  };
}

/**
 * A serialization failure of the insert means that another transaction committed the row after this one's snapshot, so
 * the callback must not run again.
 */
async function reserve(insert: Promise<unknown>, key: string): Promise<unknown> {
  try {
    return await insert;
  } catch (error) {
    if (serverError(error).state !== SERIALIZATION_FAILURE) throw error;
    throw new LockTransactionError(
      `"${key}" was completed by another transaction after the snapshot of this one. Roll back, and run the transaction again.`,
      'conflict',
      'aborted',
      { key, cause: error },
    );
  }
}

function readResult([row]: readonly Row[], key: string): string | undefined {
  try {
    return (row && readText(row['result'], 'result')) || undefined;
  } catch (cause) {
    throw new LockUnavailableError(`The record of "${key}" could not be read: ${detailOf(cause)}`, { key, cause });
  }
}

// SQLite

const connectionIds = new WeakMap<object, number>();
let nextConnectionId = 0;

/** Inserting a row locks the whole file until the transaction ends. */
export function sqliteTable(tx: SqlClient, { table, retain, key: spelled }: TableSettings): OnceTable {
  const key = canonicalKey(spelled);
  const session = transactionOf(tx, CALL_SITE);
  const id = connectionIds.getOrInsertComputed(session.connection, () => nextConnectionId++);
  return {
    transaction: `sqlite:${id}`,
    name: table,
    detectsRollback: false,
    async read() {
      // Checked again, because a synchronous transaction callback has committed by now.
      if (!transactionOf(tx, CALL_SITE).isKnownOpen) await requireTransaction(session, key);
      const start = performance.now();
      try {
        await session.execute(
          `INSERT INTO ${table} (key, result, expires_at) VALUES (?, '', 0) ON CONFLICT DO NOTHING`,
          [key],
        );
      } catch (error) {
        if (saysTransactionEnded(error)) throw ended(CALL_SITE, error);
        if (!sqliteSays(error, 'is locked')) throw error;
        throw new LockContendedError({ key, waited: performance.now() - start });
      }
      const sql = `SELECT result FROM ${table} WHERE key IN (?, ?) AND result <> '' AND expires_at > ?`;
      const [row] = rowsOf(await session.query(sql, [key, spelled, Date.now()]), CALL_SITE);
      return row && readText(row['result'], 'result');
    },
    write: (stored) =>
      session.execute(`UPDATE ${table} SET result = ?, expires_at = ? WHERE key = ?`, [
        stored,
        Date.now() + retain,
        key,
      ]),
  };
}

/** SQLite has no query for the state of a connection, but refuses `BEGIN` within a transaction. */
async function requireTransaction(session: Executor, key: string): Promise<void> {
  try {
    await session.execute('BEGIN');
  } catch (error) {
    if (sqliteSays(error, 'within a transaction')) return;
    throw error;
  }
  await session.execute('COMMIT');
  throw notInTransaction(CALL_SITE, key, 'sqlite', undefined);
}

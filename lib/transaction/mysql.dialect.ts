import { randomBytes } from 'node:crypto';
import { LockOptionsError, LockUnavailableError, type LockError } from '../core/errors/index.js';
import { optionError } from '../core/options/index.js';
import { engineProblem, engineQuery } from '../stores/mysql/innodb.js';
import { IS_READ_ONLY } from '../stores/mysql/primary.js';
import { TOKEN_ROWS } from '../stores/mysql/tokens.js';
import { readBigint, readBoolean, readNumber, readText } from '../stores/sql/read-value.js';
import { SET_SAVEPOINT, UNDO_TO_SAVEPOINT, type LockingDialect, type TransactionLock } from './transaction-lock.js';
import { PLACE } from './transaction-session.js';
import { deadlock, LockTransactionError, notInTransaction, serverError } from './transaction.errors.js';

// https://dev.mysql.com/doc/mysql-errors/8.0/en/server-error-reference.html and https://mariadb.com/kb/en/mariadb-error-codes/
const CHANGED_SINCE_SNAPSHOT = 1020;
const LOCK_WAIT_TIMEOUT = 1205;
const DEADLOCK = 1213;
const NOT_PREPARED = 1295;
const NO_SAVEPOINT = 1305;
const STATEMENT_TIMEOUT = 1969;

const AFTERWARDS =
  'The transaction has been rolled back as a whole, and what the session does now is committed at once: run all of it again';

// Seconds. MariaDB takes this for "no limit"; MySQL allows more, but three years will do.
const LONGEST = 100_000_000;

/** By what connections have in common: the tables that are known to be InnoDB's. */
const checked = new WeakMap<object, Set<string>>();

export const mysqlDialect: LockingDialect = {
  // Outside of a transaction the server sets no savepoint, and says so when asked to go back to it: the one test that MySQL
  // and MariaDB have in common and that needs no privilege.
  begin: [SET_SAVEPOINT, UNDO_TO_SAVEPOINT],
  missing: [1146],
  // No permission (on the table, a column), no such column, a read-only server or transaction.
  permanent: [1142, 1143, 1054, 1290, 1792],

  beginError(error: unknown, { key }: TransactionLock): LockError | undefined {
    const { errno } = serverError(error);
    if (errno === NO_SAVEPOINT) return notInTransaction(key, 'START TRANSACTION', error);
    if (errno !== NOT_PREPARED) return undefined;
    return optionError(
      PLACE,
      "the query of tx prepares its statements, and MySQL does not prepare SAVEPOINT. Send them as text (with Prisma's adapter-mariadb: useTextProtocol: true)",
      error,
    );
  },

  async take(lock: TransactionLock): Promise<boolean> {
    const session = await askSession(lock);
    await runBounded(lock, session, takeRow(lock));
    await checkEngines(lock, session);
    return true;
  },

  /** Draws from the table's counter while the lock is held. The row has a random key, so that no other transaction waits for it. */
  async drawToken(lock: TransactionLock): Promise<bigint> {
    const table = `\`${lock.settings.tables.fence}\``;
    const id = `X'${randomBytes(16).toString('hex')}'`;
    await lock.run(
      `REPLACE INTO ${table} (id, fence) VALUES (${id}, ${TOKEN_ROWS.floor}), (${id}, ${TOKEN_ROWS.next})`,
    );
    const { token } = await lock.one('SELECT CAST(LAST_INSERT_ID() AS CHAR) AS token');
    const drawn = readBigint(token, 'token');
    await lock.run(`DELETE FROM ${table} WHERE id = ${id}`);
    return drawn;
  },

  async failureOf(error: unknown, lock: TransactionLock, undone): Promise<LockError | undefined> {
    const { key } = lock;
    const rolledBack = undone !== undefined && serverError(undone.failure).errno === NO_SAVEPOINT;
    if (undone !== undefined && !rolledBack) return undefined;
    const state = rolledBack ? 'rolled-back' : 'usable';
    switch (serverError(error).errno) {
      case DEADLOCK:
        return deadlock(key, state, AFTERWARDS, error);
      case LOCK_WAIT_TIMEOUT:
      case STATEMENT_TIMEOUT:
        if (!rolledBack) return lock.contended();
        return new LockTransactionError(
          `"${key}" is locked by another owner, and the server rolls back the whole transaction for that (innodb_rollback_on_timeout). ${AFTERWARDS}.`,
          'timeout',
          state,
          { key, cause: error },
        );
      case CHANGED_SINCE_SNAPSHOT:
        return new LockTransactionError(
          `"${key}" was not locked: its row is newer than the transaction's snapshot (innodb_snapshot_isolation). ` +
            (rolledBack ? AFTERWARDS : 'Roll back and run the transaction again') +
            ', with the lock before the first read.',
          'conflict',
          state,
          { key, cause: error },
        );
      default:
        return undefined;
    }
  },
};

type MysqlSession = Awaited<ReturnType<typeof askSession>>;

/** What has to be known of a session before a lock. */
async function askSession(lock: TransactionLock) {
  const { server, seconds, name, demoted } = await lock.one(
    `SELECT VERSION() AS server, @@SESSION.innodb_lock_wait_timeout AS seconds, DATABASE() AS name, CAST(${IS_READ_ONLY} AS CHAR) AS demoted`,
  );
  // A privileged user would get the lock there, and it would exclude nobody on the primary.
  if (readBoolean(demoted, 'demoted')) {
    const { key } = lock;
    throw new LockUnavailableError(
      `"${key}" was not locked: this server is read-only, connect to the primary. Roll back, and discard the connection.`,
      { key },
    );
  }
  return {
    isMariadb: readText(server, 'server').includes('MariaDB'),
    /** s */
    lockWaitTimeout: readNumber(seconds, 'seconds'),
    database: readText(name, 'name'),
  };
}

/**
 * Inserts the key's row, or else locks the one that is there: both are held until the transaction ends. It is one statement because a
 * `SELECT … FOR UPDATE` that finds nothing would lock the gap instead, as would everybody else's, and then no insert could go on;
 * and it updates rather than ignores the duplicate, because that takes the exclusive lock at once where `INSERT IGNORE` takes a shared one.
 */
function takeRow({ settings, hash, text }: TransactionLock): string {
  return (
    `INSERT INTO \`${settings.tables.lock}\` (key_hash, lock_key) ` +
    `VALUES (X'${hash}', CONVERT(X'${text}' USING utf8mb4)) ` +
    'ON DUPLICATE KEY UPDATE used_at = CURRENT_TIMESTAMP(6)'
  );
}

/** Runs a statement that waits for a row lock no longer than what is left of the call's wait. */
async function runBounded(lock: TransactionLock, session: MysqlSession, text: string): Promise<void> {
  const wait = Math.max(0, lock.remaining);
  if (session.isMariadb) {
    await runOnMariadb(lock, text, wait);
    return;
  }
  const bound = wholeSeconds(wait);
  await lock.run(`SET SESSION innodb_lock_wait_timeout = ${bound}`);
  try {
    await lock.run(text, bound * 1_000);
  } finally {
    // Where that fails, the session is gone and its settings with it: what the statement itself failed with says more.
    await lock.run(`SET SESSION innodb_lock_wait_timeout = ${session.lockWaitTimeout}`).catch(() => undefined);
  }
}

/** InnoDB counts whole seconds; the limit on the statement as a whole counts milliseconds, and comes first. */
async function runOnMariadb(lock: TransactionLock, text: string, wait: number): Promise<void> {
  const tryOnce = () => lock.run(`SET STATEMENT innodb_lock_wait_timeout = 0 FOR ${text}`);
  if (lock.settings.wait === 0) {
    await tryOnce();
    return;
  }
  const limit = wait < LONGEST * 1_000 ? Math.max(1, Math.ceil(wait)) / 1_000 : 0;
  const bounds = `innodb_lock_wait_timeout = ${wholeSeconds(wait + 1_000)}, max_statement_time = ${limit}`;
  try {
    await lock.run(`SET STATEMENT ${bounds} FOR ${text}`, wait);
  } catch (error) {
    if (serverError(error).errno !== STATEMENT_TIMEOUT) throw error;
    // The limit counts the statement's own work too: the key may be free, and only the server slow. One more try tells, unless the server
    // would roll back the whole transaction where it fails.
    const { ends } = await lock.one('SELECT @@GLOBAL.innodb_rollback_on_timeout AS ends');
    if (readBoolean(ends, 'ends')) throw error;
    await tryOnce();
  }
}

function wholeSeconds(wait: number): number {
  return Math.min(LONGEST, Math.max(1, Math.ceil(wait / 1_000)));
}

/**
 * Refuses tables whose engine does not lock rows: there, everybody would get the lock. Asks once for each pool and table, and after the
 * row was taken: what is read from then on is fresh, whatever the server makes of a question about tables.
 *
 * @throws LockOptionsError naming the table, its engine and the fix
 */
async function checkEngines(lock: TransactionLock, session: MysqlSession): Promise<void> {
  const { tables, fencing } = lock.settings;
  const known = checked.get(lock.session.origin) ?? new Set();
  checked.set(lock.session.origin, known);
  for (const table of fencing ? [tables.lock, tables.fence] : [tables.lock]) {
    const name = `${session.database}.${table}`;
    if (known.has(name)) continue;
    const problem = engineProblem(await lock.one(engineQuery('DATABASE()', table)));
    if (problem !== undefined) throw new LockOptionsError(`${PLACE}: ${problem}`);
    known.add(name);
  }
}

import { randomBytes } from 'node:crypto';
import { LockUnavailableError, type LockError } from '../core/errors/index.js';
import { optionError } from '../core/options/index.js';
import { hexHash, hexText } from '../sql-access/key-hash.js';
import { saysTransactionEnded, serverError } from '../sql-access/library-errors.js';
import { IS_READ_ONLY, TOKEN_ROWS } from '../sql-access/mysql-fragments.js';
import { sendMarked, type SeenTransaction } from '../sql-access/mysql-marks.js';
import { MYSQL_ERRNO, readBigint, readBoolean, readNumber, readText } from '../sql-access/results.js';
import type { Row } from '../sql-access/tables/declaration.js';
import { engineHazard } from '../sql-access/tables/mysql-ddl.js';
import { section } from '../utils/pages.js';
import {
  deadlock,
  LockTransactionError,
  notInTransaction,
  oldSnapshot,
  SHORTEN_WAIT,
  type TransactionState,
} from './transaction-errors.js';
import type { TransactionLockDialect, TransactionLock } from './transaction-lock.js';

// https://dev.mysql.com/doc/mysql-errors/8.0/en/server-error-reference.html and
// https://mariadb.com/kb/en/mariadb-error-codes/
const NOT_PREPARED = 1295;
const NO_SAVEPOINT = 1305;
const STATEMENT_TIMEOUT = 1969;

// Avoids the caller's savepoint names, because MySQL replaces a savepoint of the same name.
const SAVEPOINT_PREFIX = 'nestjs_distributed_lock_7c41e09ab25d_';

const SESSION_ID = '@nestjs_distributed_lock_session';

const ROLLED_BACK_ADVICE =
  'The whole transaction has been rolled back, and further statements would be committed immediately: retry the transaction from the start';

// MariaDB treats this value as unlimited. MySQL allows more, but three years is enough.
const MAX_WAIT_SECONDS = 100_000_000;

/** The pools whose driver is watched, by the `origin` of a session. */
export const watchedPools = new WeakSet<object>();

/**
 * Locks rows. The application can roll back at any point of a call, as when another branch of a `Promise.all()` fails.
 * Later statements can then reach the transaction of the connection's next user, which a deadlock would roll back
 * unnoticed. So the transaction is verified directly before each statement that locks the rows.
 *
 * One plain read after the grant checks the snapshot. No other statement may start that snapshot, which rules out every
 * `SELECT` from a table without `FOR UPDATE`.
 */
export const mysqlTransactionLock: TransactionLockDialect = {
  // A read-only server, a read-only transaction.
  permanent: [1290, 1792],

  async acquire(lock: TransactionLock, name: string): Promise<bigint | undefined> {
    const { fencing, ignoreSnapshot } = lock.settings;
    const proof = new TransactionProof(lock, name);
    let session: MysqlSession | undefined;
    try {
      // First, because the statement after a reply can already be in the next transaction.
      if (!watchedPools.has(lock.session.origin)) await proof.ensure();
      [session, proof.seen] = await sendMarked((mark) => readSession(lock, mark));
      // The watch ends with the last application.
      watchedPools[proof.seen ? 'add' : 'delete'](lock.session.origin);
      const { onIdentified } = lock.piggybacked;
      if (onIdentified && !(await onIdentified(proof.seen?.id ?? (await this.identify(lock))))) return undefined;
      await proof.ensure();
      await checkTables(lock, session);
      const checksSnapshot = !ignoreSnapshot && !proof.seen?.hasNoSnapshot;
      await proof.verify('inner');
      await runBounded(lock, session, lockRowsStatement(lock, checksSnapshot));
      if (checksSnapshot) {
        const [versions] = await together([visibleVersions(lock), proof.release('middle')]);
        proof.check();
        await replaceVersions(lock, versions);
      }
      const token = fencing ? await nextToken(lock) : undefined;
      await proof.verify('outer');
      return token;
    } catch (error) {
      throw explain(error, lock, session, await proof.stateAfterFailure()) ?? error;
    }
  },

  // Reading the ID of a transaction needs privileges, so this counts the session's BEGIN, COMMIT and ROLLBACK
  // statements. A pool's reset of the connection restarts the counts, but also clears the UUID. SET instead of SELECT …
  // INTO would tie a connection of ProxySQL to one host group.
  async identify(lock: TransactionLock): Promise<string> {
    if (watchedPools.has(lock.session.origin)) {
      const [, seen] = await sendMarked((mark) => lock.execute(`DO 0 ${mark}`));
      if (seen) return seen.id;
    }
    const [[, { id }, counts], seen] = await sendMarked((mark) =>
      together([
        lock.execute(`SELECT COALESCE(${SESSION_ID}, UUID()) INTO ${SESSION_ID} ${mark}`),
        lock.one(`SELECT CONCAT_WS(':', CONNECTION_ID(), HEX(${SESSION_ID})) AS id`),
        lock.all("SHOW SESSION STATUS WHERE Variable_name IN ('Com_begin', 'Com_commit', 'Com_rollback')"),
      ]),
    );
    return (
      seen?.id ?? [id, ...counts.flatMap((row) => Object.values(row))].map((part) => readText(part, 'id')).join(':')
    );
  },
};

type Savepoint = 'outer' | 'middle' | 'inner';

/**
 * Proves that a call is still in its transaction. Where the driver is not watched, it uses savepoints, whose release
 * fails outside the transaction. No other check works on both MySQL and MariaDB without privileges.
 */
class TransactionProof {
  seen: SeenTransaction | undefined;
  #hasSavepoints = false;

  constructor(
    private readonly lock: TransactionLock,
    private readonly name: string,
  ) {}

  async ensure(): Promise<void> {
    if (this.#hasSavepoints || this.seen?.isOpen()) return;
    this.#hasSavepoints = true;
    const all: Savepoint[] = this.lock.settings.ignoreSnapshot ? ['outer', 'inner'] : ['outer', 'middle', 'inner'];
    await together(all.map((each) => this.lock.execute(this.#text(each))));
  }

  async verify(savepoint: Savepoint): Promise<void> {
    await this.release(savepoint);
    this.check();
  }

  async release(savepoint: Savepoint): Promise<void> {
    if (this.#hasSavepoints) await this.lock.execute(`RELEASE ${this.#text(savepoint)}`);
  }

  check(): void {
    if (this.#hasEnded) throw notInTransaction(this.lock.settings.callSite, this.lock.key, 'mysql', undefined);
  }

  /** Ends a failed call, and returns the state of the transaction if it is known. */
  async stateAfterFailure(): Promise<TransactionState | undefined> {
    if (this.lock.hasTimedOut) return undefined;
    try {
      // An error does not carry the server's status.
      await (this.#hasSavepoints ? this.release('outer') : this.lock.execute('DO 0'));
      return this.#hasEnded ? 'rolled-back' : 'usable';
    } catch (error) {
      // Sequelize ends its transaction after a deadlock, and refuses further statements.
      return serverError(error).errno === NO_SAVEPOINT || saysTransactionEnded(error) ? 'rolled-back' : undefined;
    }
  }

  get #hasEnded(): boolean {
    return this.seen?.isInterrupted() === true || !(this.#hasSavepoints || this.seen?.isOpen());
  }

  #text(savepoint: Savepoint): string {
    return `SAVEPOINT ${SAVEPOINT_PREFIX}${this.name}_${savepoint}`;
  }
}

/**
 * Returns a condition for each key's row that matches only the version in the transaction's snapshot. Every holder
 * changes the row, so a snapshot that lacks the latest version also lacks that holder's other writes. This read may
 * itself start the snapshot: the server reports neither whether a transaction has one, nor its isolation level.
 */
async function visibleVersions(lock: TransactionLock): Promise<string[]> {
  const rows = await lock.all(
    `SELECT HEX(key_hash) AS hash, HEX(CAST(used_at AS BINARY)) AS version FROM ${byKey(lock)} ` +
      `WHERE ${lock.keys.map((key) => `key_hash = X'${hexHash(key)}'`).join(' OR ')}`,
  );
  const literal = (value: unknown): string => `X'${Buffer.from(readText(value, 'version'), 'hex').toString('hex')}'`;
  return rows.map(
    ({ hash, version }) => `key_hash = ${literal(hash)} AND CAST(used_at AS BINARY) = ${literal(version)}`,
  );
}

/** @throws LockTransactionError unless each version is the latest, which an `UPDATE` always sees */
async function replaceVersions(lock: TransactionLock, versions: readonly string[]): Promise<void> {
  const { key, keys } = lock;
  if (versions.length < keys.length) throw oldSnapshot(key);
  const changed = await lock.execute(
    `UPDATE ${byKey(lock)} SET used_at = CURRENT_TIMESTAMP(6) WHERE ${versions.join(' OR ')}`,
  );
  if (readNumber(changed, 'affected rows') < keys.length) throw oldSnapshot(key);
}

/** For a long list, the server would scan the table, and wait for the rows of other keys. */
const byKey = ({ settings }: TransactionLock): string => `\`${settings.tables.lock}\` FORCE INDEX (PRIMARY)`;

/** Awaits statements that were sent without a gap, and rejects with the first error once all have settled. */
async function together<T extends readonly unknown[] | []>(replies: T): Promise<{ [K in keyof T]: Awaited<T[K]> }> {
  await Promise.allSettled(replies);
  return Promise.all(replies);
}

/** Takes a token from the table's counter under the lock. The row's key is random, so that nobody waits for it. */
async function nextToken(lock: TransactionLock): Promise<bigint> {
  const table = `\`${lock.settings.tables.fence}\``;
  const id = `X'${randomBytes(16).toString('hex')}'`;
  const [, { token }] = await together([
    lock.execute(`REPLACE INTO ${table} (id, fence) VALUES (${id}, ${TOKEN_ROWS.floor}), (${id}, ${TOKEN_ROWS.next})`),
    // Not LAST_INSERT_ID(), which a concurrent INSERT of the application changes. A locking read starts no snapshot.
    lock.one(`SELECT CAST(fence AS CHAR) AS token FROM ${table} WHERE id = ${id} FOR UPDATE`),
    lock.execute(`DELETE FROM ${table} WHERE id = ${id}`),
  ]);
  return readBigint(token, 'token');
}

function explain(
  error: unknown,
  lock: TransactionLock,
  session: MysqlSession | undefined,
  state: TransactionState | undefined,
): LockError | undefined {
  const { key, settings } = lock;
  const { errno } = serverError(error);
  if (errno === NO_SAVEPOINT) return notInTransaction(settings.callSite, key, 'mysql', error);
  if (errno === NOT_PREPARED) {
    return optionError(
      settings.callSite,
      'tx prepares its statements, and MySQL does not prepare SAVEPOINT. Run this transaction on a second client that sends them as text. ' +
        `With Prisma, that is useTextProtocol: true, which changes the arithmetic of decimals: see ${section('Prisma 7', 'guides/sql-libraries.md')}`,
      error,
    );
  }
  if (state === undefined) return undefined;
  const rolledBack = state === 'rolled-back';
  switch (errno) {
    case MYSQL_ERRNO.deadlock:
      return deadlock(key, state, ROLLED_BACK_ADVICE, error);
    case MYSQL_ERRNO.lockWaitTimeout:
    case STATEMENT_TIMEOUT:
      if (!rolledBack) return lock.contended();
      return new LockTransactionError(
        `"${key}" is locked by another owner, and ` +
          (session?.rollsBackOnTimeout && errno === MYSQL_ERRNO.lockWaitTimeout
            ? `the server rolls back the whole transaction for that (innodb_rollback_on_timeout). ${ROLLED_BACK_ADVICE}.`
            : `the transaction was rolled back during the wait. ${SHORTEN_WAIT}.`),
        'timeout',
        state,
        { key, cause: error },
      );
    case MYSQL_ERRNO.changedSinceSnapshot:
      return new LockTransactionError(
        `"${key}" was not locked: its row is newer than the transaction's snapshot (innodb_snapshot_isolation). ` +
          (rolledBack ? ROLLED_BACK_ADVICE : 'Roll back and run the transaction again') +
          ', with READ COMMITTED.',
        'conflict',
        state,
        { key, cause: error },
      );
    default:
      return undefined;
  }
}

type MysqlSession = Awaited<ReturnType<typeof readSession>>;

async function readSession(lock: TransactionLock, mark: string) {
  const { server, seconds, ends, modes, name, demoted } = await lock.one(
    'SELECT VERSION() AS server, @@SESSION.innodb_lock_wait_timeout AS seconds, @@SESSION.sql_mode AS modes, ' +
      `@@GLOBAL.innodb_rollback_on_timeout AS ends, DATABASE() AS name, CAST(${IS_READ_ONLY} AS CHAR) AS demoted ${mark}`,
  );
  // A privileged user could lock the row on a replica, but that would exclude nobody on the primary.
  if (readBoolean(demoted, 'demoted')) {
    const { key } = lock;
    throw new LockUnavailableError(
      `"${key}" was not locked: this server is read-only, connect to the primary. Roll back, and discard the connection.`,
      { key },
    );
  }
  return {
    isMariadb: readText(server, 'server').includes('MariaDB'),
    /** In seconds. */
    lockWaitTimeout: readNumber(seconds, 'seconds'),
    rollsBackOnTimeout: readBoolean(ends, 'ends'),
    sqlModes: readText(modes, 'modes').split(','),
    database: readText(name, 'name'),
  };
}

/** Does not use `information_schema`, because a query on it starts the transaction's snapshot on MySQL. */
function checkTables(lock: TransactionLock, session: MysqlSession): Promise<void> {
  return lock.checkTables(async (name) => {
    // By position, because a hook of the application can rename the column "Create Table".
    const [, definition] = Object.values(await showCreateTable(lock, session, name));
    // A view has no engine.
    const engines = /^\) ENGINE=(\w+)/m.exec(readText(definition, 'Create Table'))?.slice(1) ?? [];
    const hazard = engineHazard(name, engines);
    if (hazard !== undefined) throw optionError(lock.settings.callSite, hazard);
    return true;
  }, session.database);
}

/** Overrides the SQL modes that hide a table's engine: `ANSI`, and several more on MariaDB. */
async function showCreateTable(lock: TransactionLock, session: MysqlSession, name: string): Promise<Row> {
  const { isMariadb, sqlModes } = session;
  const text = `SHOW CREATE TABLE \`${name}\``;
  if (isMariadb) return lock.one(`SET STATEMENT sql_mode = '' FOR ${text}`);
  if (!sqlModes.includes('ANSI')) return lock.one(text);
  // The modes that ANSI implies are listed separately, and remain set.
  const [, row] = await together([
    lock.execute(`SET SESSION sql_mode = '${sqlModes.filter((mode) => mode !== 'ANSI').join()}'`),
    lock.one(text),
    lock.execute(`SET SESSION sql_mode = '${sqlModes.join()}'`),
  ]);
  return row;
}

/**
 * `ON DUPLICATE KEY UPDATE` locks each row exclusively. `SELECT … FOR UPDATE` would take a gap lock for a missing row,
 * which blocks other inserts, and `INSERT IGNORE` only a shared lock on an existing one. A transaction sees its own
 * change, so the row stays unchanged until the snapshot has been checked.
 */
function lockRowsStatement({ settings, keys }: TransactionLock, checksSnapshot: boolean): string {
  return (
    `INSERT INTO \`${settings.tables.lock}\` (key_hash, lock_key) ` +
    `VALUES ${keys.map((key) => `(X'${hexHash(key)}', CONVERT(X'${hexText(key)}' USING utf8mb4))`).join()} ` +
    `ON DUPLICATE KEY UPDATE used_at = ${checksSnapshot ? 'used_at' : 'CURRENT_TIMESTAMP(6)'}`
  );
}

/** Limits a statement's wait for a row lock to the remaining `wait`. */
async function runBounded(lock: TransactionLock, session: MysqlSession, text: string): Promise<void> {
  const wait = Math.max(0, lock.remaining);
  if (session.isMariadb) {
    await runOnMariadb(lock, session, text, wait);
    return;
  }
  const bound = wholeSeconds(wait);
  // Together, because an ORM would refuse to restore the timeout after a rollback during the wait.
  await together([
    lock.execute(`SET SESSION innodb_lock_wait_timeout = ${bound}`),
    lock.execute(text, bound * 1_000),
    lock.execute(`SET SESSION innodb_lock_wait_timeout = ${session.lockWaitTimeout}`, bound * 1_000),
  ]);
}

/** Limits the wait with `max_statement_time`, because InnoDB's timeout counts whole seconds. */
async function runOnMariadb(lock: TransactionLock, session: MysqlSession, text: string, wait: number): Promise<void> {
  const tryOnce = () => lock.execute(`SET STATEMENT innodb_lock_wait_timeout = 0 FOR ${text}`);
  if (lock.settings.wait === 0) {
    await tryOnce();
    return;
  }
  const limit = wait < MAX_WAIT_SECONDS * 1_000 ? Math.max(1, Math.ceil(wait)) / 1_000 : 0;
  const bounds = `innodb_lock_wait_timeout = ${wholeSeconds(wait + 1_000)}, max_statement_time = ${limit}`;
  try {
    await lock.execute(`SET STATEMENT ${bounds} FOR ${text}`, wait);
  } catch (error) {
    if (serverError(error).errno !== STATEMENT_TIMEOUT) throw error;
    // The limit includes execution time, so the key may be free and the server merely slow. A non-blocking attempt
    // decides, unless its failure would roll back the whole transaction.
    if (session.rollsBackOnTimeout) throw error;
    await tryOnce();
  }
}

function wholeSeconds(wait: number): number {
  return Math.min(MAX_WAIT_SECONDS, Math.max(1, Math.ceil(wait / 1_000)));
}

import { systemClock } from '../core/contract/index.js';
import { LockContendedError, LockUnavailableError, type LockError } from '../core/errors/index.js';
import { optionError } from '../core/options/index.js';
import { keyHash, readableKey } from '../stores/sql/key-hash.js';
import { PLACE, type Row, type TransactionSession } from './transaction-session.js';
import type { TransactionLockSettings } from './transaction.options.js';

/** What the two servers differ in. */
export interface LockingDialect {
  /** Statements that set the savepoint, and fail outside of a transaction. */
  readonly begin: readonly string[];
  /** The server's codes for a table that does not exist. */
  readonly missing: readonly unknown[];
  /** Further codes with which to try again is in vain. */
  readonly permanent: readonly unknown[];
  /** Why the savepoint could not be set; `undefined`: as the server says. */
  beginError(error: unknown, lock: TransactionLock): LockError | undefined;
  /** Takes the lock. @returns whether it was free within the wait */
  take(lock: TransactionLock): Promise<boolean>;
  /** Draws a fencing token, while the lock is held. */
  drawToken(lock: TransactionLock): Promise<bigint>;
  /** What the call fails with; `undefined`: with what the server says. */
  failureOf(error: unknown, lock: TransactionLock, undone: Undone): Promise<LockError | undefined>;
}

/** What went wrong on the way back to the savepoint, if anything. */
export type Undone = { readonly failure: unknown } | undefined;

// On MySQL a savepoint replaces the one of the same name, which must not be one of the caller's: hence the digits. The same
// name each time, since calls on one connection take turns.
const NAME = 'nestjs_distributed_lock_7c41e09ab25d';

export const SET_SAVEPOINT = `SAVEPOINT ${NAME}`;
export const UNDO_TO_SAVEPOINT = `ROLLBACK TO SAVEPOINT ${NAME}`;
export const RELEASE_SAVEPOINT = `RELEASE SAVEPOINT ${NAME}`;

/** One call: what is to be locked, how much of its time is left, and its statements. */
export class TransactionLock {
  /** The key's SHA-256. Like its text in hexadecimal, so that nothing in it can be taken for SQL. */
  readonly hash: string;
  /** The key for people to read. */
  readonly text: string;
  readonly #start = systemClock.now();
  /** Whether a statement is still on its way: whatever is sent now would queue behind it. */
  #silent = false;

  constructor(
    readonly session: TransactionSession,
    readonly key: string,
    readonly settings: TransactionLockSettings,
  ) {
    this.hash = keyHash(key).toString('hex');
    this.text = Buffer.from(readableKey(key), 'utf8').toString('hex');
  }

  /** ms since the call. */
  get waited(): number {
    return systemClock.now() - this.#start;
  }

  /** ms that may still be waited; 0 or less when time is up. */
  get remaining(): number {
    return this.settings.wait - this.waited;
  }

  contended(): LockContendedError {
    return new LockContendedError({ key: this.key, waited: this.waited });
  }

  /** Runs a statement, bounded in time unless `wait` is endless: so many ms it may wait for others. */
  run(text: string, wait = 0): Promise<readonly Row[]> {
    const timeout = wait + this.settings.commandTimeout;
    return new Promise((resolve, reject) => {
      const timer = systemClock.after(timeout, () => {
        this.#silent = true;
        reject(
          new LockUnavailableError(
            `"${this.key}": the database did not answer within ${Math.round(timeout)} ms. ` +
              'Whether the transaction goes on is unknown: roll it back, or let its connection go.',
            { key: this.key },
          ),
        );
      });
      this.session
        .query(text)
        .then(resolve, reject)
        .finally(() => timer.cancel());
    });
  }

  /** The only row of a query. */
  async one(text: string, wait?: number): Promise<Row> {
    const [row] = await this.run(text, wait);
    if (row === undefined) {
      throw optionError(PLACE, 'the query of tx gave no rows for a SELECT. It must give those of the server');
    }
    // Given as arrays they pass for [rows, fields], so that a value comes out.
    if (typeof row !== 'object' || Array.isArray(row)) {
      throw optionError(PLACE, 'the query of tx gave a row as an array. It must give rows as objects');
    }
    return row;
  }

  /** Takes the transaction back to where the call began. */
  async undo(): Promise<Undone> {
    if (this.#silent) return { failure: undefined };
    try {
      await this.run(UNDO_TO_SAVEPOINT);
      await this.run(RELEASE_SAVEPOINT);
      return undefined;
    } catch (failure) {
      return { failure };
    }
  }
}

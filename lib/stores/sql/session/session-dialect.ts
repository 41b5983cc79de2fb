import type { AcquireRequest, LockStore, StoreInspection } from '../../../core/contract/index.js';
import type { LockError } from '../../../core/errors/index.js';
import type { SessionId, SqlPool, SqlResult } from '../pool/sql-connection.js';
import type { TableSetup } from '../table-setup.js';

/** Runs a statement on one specific session. `timeout` (ms) defaults to the command timeout, and may be `Infinity`. */
export type SessionQuery = (text: string, params?: readonly unknown[], timeout?: number) => Promise<SqlResult>;

/** The lock that a session acquires or releases. */
export type SessionRequest = Pick<AcquireRequest, 'key' | 'owner' | 'label' | 'mode'>;

/**
 * The server- and mode-specific operations for locks that last as long as a session.
 *
 * A method may send several statements. If it rejects, the session's state is unknown and the session is closed.
 */
export interface SessionDialect {
  /** The store's name: `postgres`, `mysql`. */
  readonly name: string;
  readonly setup: TableSetup;
  /** Whether waiting processes acquire the key in arrival order. */
  readonly fifo: boolean;
  readonly modes: LockStore['modes'];
  /** Whether one session can hold several keys and release them independently. */
  readonly shares: boolean;
  /** Returns the server's name for a key, such as its hash. A session never requests a name that it already holds. */
  lockName(key: string): string;
  /**
   * Rejects with LockOptionsError where session locks cannot work, such as behind transaction pooling. Called by
   * open().
   */
  check(pool: SqlPool): Promise<void>;
  /** Configures a new session (timeouts, isolation level), and returns its original settings. */
  prepare(query: SessionQuery): Promise<unknown>;
  /** Sets `label` as the session's visible name, for locks that cannot store a label themselves. */
  setLabel?(query: SessionQuery, label: string): Promise<void>;
  /** Restores the session's original settings before it returns to the pool. */
  restore(query: SessionQuery, settings: unknown): Promise<void>;
  /**
   * Makes one attempt without waiting. Returns the fencing token, issued under the lock, or `undefined` if the key is
   * held.
   */
  tryLock(query: SessionQuery, request: SessionRequest): Promise<bigint | undefined>;
  /**
   * Waits in the server's queue and returns the fencing token. `undefined` means that nothing is held and the caller
   * must retry.
   */
  lock(query: SessionQuery, request: SessionRequest): Promise<bigint | undefined>;
  /** Releases one key, and returns whether it was held. */
  unlock(query: SessionQuery, request: SessionRequest): Promise<boolean>;
  /** Returns the holder of a key. This and the following methods run on a separate, unconfigured connection. */
  inspect(query: SessionQuery, key: string): Promise<StoreInspection | undefined>;
  /** Returns whether the session is waiting in the server's queue. */
  isQueued(query: SessionQuery, session: SessionId): Promise<boolean>;
  /**
   * Terminates the session that holds the key, and returns whether there was one. Resolves when its locks are released.
   */
  forceRelease(query: SessionQuery, key: string): Promise<boolean>;
  /** Deletes rows left by crashed holders, and returns whether more may remain. */
  sweep?(query: SessionQuery): Promise<boolean>;
  /** Whether the error means that the server terminated the session and released its locks. */
  endedByServer(error: unknown): boolean;
  /** Converts a driver error to a `LockError` without credentials. A `LockError` is returned unchanged. */
  toLockError(error: unknown, address: string): LockError;
}

import { LockStoreError } from '../../../core/errors/index.js';

/** The result of a statement. */
export interface SqlResult {
  readonly rows: readonly Readonly<Record<string, unknown>>[];
  /** The number of affected rows. */
  readonly changes: number;
  /** MySQL and MariaDB: the auto-increment value or `LAST_INSERT_ID(…)` of the statement. */
  readonly insertId?: bigint | undefined;
}

/** The timeouts of one statement, in ms. */
export interface StatementLimits {
  /** The timeout for obtaining a connection. */
  readonly connectTimeout: number;
  readonly commandTimeout: number;
}

/** Reports that a connection leads to a replica or a demoted primary. */
export class NotPrimaryError extends Error {
  constructor() {
    super('This server is read-only: connect to the primary');
  }
}

/**
 * The order in which callers get a connection: renewals, whose leases would expire; releases, which free a key;
 * statements that will probably wait for a locked row, and get few connections; calls that somebody waits for; and
 * clean-up.
 */
export type Priority = 'renewal' | 'release' | 'blocked' | 'call' | 'cleanup';

/** How a caller waits for a connection. */
export interface Turn {
  readonly priority: Priority;
  /** Whether the timeout counts from the server's last reply to any caller, so that a burst is no outage. */
  readonly isPatient?: boolean;
  /** The wait ends when this caller has gone. */
  readonly caller?: Caller | undefined;
}

/** The caller of a statement. Its signal is read as late as possible, because the engine creates it on first use. */
export interface Caller {
  readonly signal?: AbortSignal | undefined;
}

/** Creates the error of a request that is not sent, because its caller has gone. */
export function droppedError(): LockStoreError {
  return new LockStoreError('the request was dropped, because its caller has gone');
}

/** The identity of a session that serves one of the store's connections and no other client. */
export interface SessionId {
  /** The process id or connection id. */
  readonly id: number;
  /** Tells the session from one with the same id after a restart or a failover. */
  readonly epoch: string;
}

/** A connection to an SQL server. */
export interface SqlConnection {
  /**
   * Runs one statement. Rejects if it fails. Also rejects if there is no reply within `timeout` ms, and then destroys
   * the connection and terminates its session.
   */
  query(text: string, params: readonly unknown[], timeout: number): Promise<SqlResult>;
  /**
   * Verifies that the server is the primary. Rejects like {@link query}, and with {@link NotPrimaryError} if it is
   * read-only.
   */
  verifyPrimary(timeout: number): Promise<void>;
  /** Called once when the session has ended, unless by {@link release} or {@link destroy}. */
  onEnded: ((cause: unknown) => void) | undefined;
  /** Returns a healthy session to its pool. */
  release(): void;
  /** Ends the session at once. */
  destroy(): void;
}

/** How often a call is repeated on another connection after a read-only server has refused it. */
export const READ_ONLY_RETRIES = 2;

/** A pool of connections to an SQL server. */
export interface SqlPool {
  /** Host, port and database, for messages: never a user name or password. */
  readonly address: string;
  /** Checks out a connection. Rejects after `timeout` ms. */
  connect(timeout: number, turn?: Turn): Promise<SqlConnection>;
  /**
   * Resolves when no statement that has failed so far can still be executed, because its session has ended. Rejects if
   * that takes longer than the command timeout.
   */
  terminated(): Promise<void>;
  /**
   * Whether a read-only server has refused the statement. It had no effect, and the next connection may lead to a new
   * primary.
   */
  isReadOnly(error: unknown): boolean;
  /** Closes the store's connections. The application's pool stays open. */
  close(): Promise<void>;
}

/** Runs one statement on any connection, within the command timeout. */
export type RunSql = (text: string, params: readonly unknown[]) => Promise<SqlResult>;

/** The notification channel that wakes the waiters of a table. */
export interface TablePush {
  /** Whether notifications currently arrive, so that waiters can poll rarely. */
  readonly live: boolean;
  /** Called when notifications stop although the server replies, and when they resume. */
  onWarning: ((warning: string) => void) | undefined;
  /** Starts listening. Never throws. */
  start(notify: (owner: string) => void): void;
  close(): void;
}

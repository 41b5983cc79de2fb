/** What a statement gave. */
export interface SqlResult {
  readonly rows: readonly Readonly<Record<string, unknown>>[];
  /** How many rows it changed; 0 for a statement that changes none. */
  readonly changes: number;
  /** MySQL and MariaDB: the auto-increment value or `LAST_INSERT_ID(…)` of the statement. */
  readonly insertId?: bigint | undefined;
}

/** What one statement may take, in ms. */
export interface StatementLimits {
  /** Until there is a session for it. */
  readonly connectTimeout: number;
  readonly commandTimeout: number;
}

/** Reports that a connection leads to a replica or a demoted primary. */
export class NotPrimaryError extends Error {
  constructor() {
    super('This server is read-only: connect to the primary');
  }
}

/** One session of a server. */
export interface SqlConnection {
  /**
   * Runs one statement. Rejects when it fails, or when no answer came within `timeout` ms; the session is then destroyed,
   * since its state is unknown.
   */
  query(text: string, params: readonly unknown[], timeout: number): Promise<SqlResult>;
  /** Asks whether the server is the primary. Rejects like {@link query}, and with {@link NotPrimaryError} if it is read-only. */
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

/** Where sessions come from. */
export interface SqlPool {
  /** Host, port and database, for messages: never a user name or password. */
  readonly address: string;
  /** A session of its own. Rejects after `timeout` ms. */
  connect(timeout: number): Promise<SqlConnection>;
  /** One statement on whichever session is free. */
  run(text: string, params: readonly unknown[], limits: StatementLimits): Promise<SqlResult>;
  /** Whether a read-only server has refused the statement. It had no effect, and the next connection may lead to a new primary. */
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
  close(): Promise<void>;
}

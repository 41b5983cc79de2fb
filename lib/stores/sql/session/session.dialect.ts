import type { AcquireRequest, LockStore, StoreInspection } from '../../../core/contract/index.js';
import type { LockError } from '../../../core/errors/index.js';
import type { SqlPool, SqlResult } from '../sql.connection.js';
import type { TableSetup } from '../table-setup.js';

/** Runs one statement on one certain session. Without `timeout` within the command timeout; `Infinity`: as long as it takes. */
export type AskSession = (text: string, params?: readonly unknown[], timeout?: number) => Promise<SqlResult>;

/** What a session is asked to lock. */
export type SessionClaim = Pick<AcquireRequest, 'key' | 'owner' | 'label' | 'mode'>;

/**
 * What differs between servers, and between kinds of locks, for locks that live as long as a session.
 *
 * Each method may send several statements. One that rejects leaves the session in an unknown state; it is then ended.
 */
export interface SessionDialect {
  /** The store's name: `postgres`, `mysql`. */
  readonly name: string;
  readonly setup: TableSetup;
  /** Whether waiting processes get the key in the order in which they came. */
  readonly fifo: boolean;
  readonly modes: LockStore['modes'];
  /** Whether one session may hold several keys and release each by itself. */
  readonly shares: boolean;
  /** What the server takes for one key, such as its hash: a session is never asked for one that it has. */
  lockName(key: string): string;
  /** Rejects with LockOptionsError where session locks cannot work, such as behind transaction pooling. Called by open(). */
  check(pool: SqlPool): Promise<void>;
  /** Makes a new session ready (time-outs off, …) and gives what {@link terminate} knows it by. */
  prepare(ask: AskSession): Promise<unknown>;
  /** Lets the server show `label` as the one who has the session, where its locks do not say so themselves. */
  introduce?(ask: AskSession, label: string): Promise<void>;
  /** Undoes both, before a session goes back to its pool. */
  restore(ask: AskSession, id: unknown): Promise<void>;
  /** One try that never waits. The fencing token, drawn after the lock was won; `undefined`: it is taken. */
  tryLock(ask: AskSession, claim: SessionClaim): Promise<bigint | undefined>;
  /** Waits in the server's queue. `undefined`: nothing is held, ask again (the row has vanished meanwhile). */
  lock(ask: AskSession, claim: SessionClaim): Promise<bigint | undefined>;
  /** Releases one key. Whether it was held. */
  unlock(ask: AskSession, claim: SessionClaim): Promise<boolean>;
  /** Who holds the key. Asked, like what follows, on some session of its own, which was not prepared. */
  inspect(ask: AskSession, key: string): Promise<StoreInspection | undefined>;
  /** Whether the session is in the server's queue by now. */
  isQueued(ask: AskSession, id: unknown): Promise<boolean>;
  /** Ends whichever session holds the key. Whether there was one. Resolves when its locks are gone. */
  forceRelease(ask: AskSession, key: string): Promise<boolean>;
  /** Ends one of our own sessions, and resolves when it is gone with all that it held. Rejects when that is not known. */
  terminate(ask: AskSession, id: unknown): Promise<void>;
  /** Removes what crashes left behind, where there is such a thing. Whether there may be more. */
  sweep?(ask: AskSession): Promise<boolean>;
  /** Whether this error says that the server itself has ended the session, with all that it held. */
  endedByServer(error: unknown): boolean;
  /** The error to report, without secrets; of ours already: the same one. */
  toLockError(error: unknown, address: string): LockError;
}

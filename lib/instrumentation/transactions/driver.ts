import { withCurrentValues } from '../../utils/async-context.js';
import type { Args } from '../wrappers.js';
import type { ServerDialect } from './sql-statements.js';

/** A connection, or a session of MongoDB. */
export interface DriverConnection {
  readonly dialect: ServerDialect | 'mongodb';
  readonly tx: object;
}

/** Whether the server reports a transaction. An error of MySQL does not say. */
export type ConnectionState = 'open' | 'idle' | 'unknown';

/** A database driver whose transactions can be watched. */
export interface Driver {
  readonly name: string;
  /** The file that exports the connection class. */
  readonly file: RegExp;
  /** The file of the pool class, and its checkout method. */
  readonly pool?: { readonly file: RegExp; readonly method: string };
  /** Wraps the methods of the connection class, and returns whether it has them. */
  watch(exports: unknown): boolean;
}

/** Keeps the caller's async context. A driver would use that of the socket, or of the connection's last user. */
export const bindCallback = (args: Args): Args =>
  args.map((arg) => (typeof arg === 'function' ? withCurrentValues(arg as () => unknown) : arg));

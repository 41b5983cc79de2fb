import { withCurrentValues } from '../../utils/async-context.js';
import type { Args } from '../wrappers.js';

/** What a statement does to its transaction. Only `work` can read, write or take a snapshot. */
export interface Step {
  readonly kind: 'work' | 'control' | 'commit' | 'rollback';
  /** The isolation level that it sets for one transaction. */
  readonly level?: string | undefined;
}

/** A connection, or a session of MongoDB. */
export interface DriverConnection {
  readonly dialect: 'postgres' | 'mysql' | 'mongodb';
  readonly tx: object;
  /** The state after the server's last reply. With `implicit`, the next statement begins a transaction. */
  state(): 'open' | 'idle' | 'implicit';
}

/** Returns an error to refuse a statement before it is sent. A refused commit rolls back. */
export type Admit = (step: Step) => Error | undefined;

/** A database driver whose transactions can be watched. */
export interface Driver {
  readonly name: string;
  /** The file that exports the connection class. */
  readonly file: RegExp;
  /** The file of the pool class, and its checkout method. */
  readonly pool?: { readonly file: RegExp; readonly method: string };
  /** Wraps the methods of the connection class, and returns whether it has them. Calls `open` once per connection. */
  watch(exports: unknown, open: (connection: DriverConnection) => Admit): boolean;
}

/** Keeps the caller's async context. A driver would use that of the socket, or of the connection's last user. */
export const bindCallback = (args: Args): Args =>
  args.map((arg) => (typeof arg === 'function' ? withCurrentValues(arg as () => unknown) : arg));

export const WORK: Step = { kind: 'work' };

const LEADING_COMMENT = /^\s*\/\*.*?\*\//s;
const CONTROL = /^\s*(begin|start|set|show|savepoint|release|commit|end|rollback|abort|do 0)\b/i;
const READS = /\b(select|snapshot)\b/i;
const END = /^\s*(?:(commit|end)|rollback|abort)\b(?!.*\b(?:to|and\s+chain)\b)/is;
const LEVEL = /^\s*(?:begin|start|set\s+transaction)\b.*?\bisolation\s+level\s+(\w+(?:\s+(?:read|\w*committed))?)/is;

/** Classifies a query, which can have several statements. Unknown ones count as work. */
export function stepOf(text: unknown): Step {
  const sql = typeof text === 'string' ? text.replace(LEADING_COMMENT, '') : '';
  if (!CONTROL.test(sql)) return WORK;
  const statements = sql.split(';').filter((each) => each.trim() !== '');
  const level = statements.map((each) => LEVEL.exec(each)?.[1]).findLast(Boolean);
  if (statements.some((each) => !CONTROL.test(each) || READS.test(each))) return { kind: 'work', level };
  const end = END.exec(statements.at(-1) ?? '');
  return { kind: end === null ? 'control' : end[1] ? 'commit' : 'rollback', level };
}

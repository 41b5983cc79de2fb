import { withCurrentValues } from '../../../utils/async-context.js';
import type { Args } from '../../../utils/method-wrappers.js';

/** What a statement does to its transaction. Only `work` can read, write or take a snapshot. */
export interface Step {
  readonly kind: 'work' | 'control' | 'commit' | 'rollback';
  /** The isolation level that it sets for one transaction. */
  readonly level?: string | undefined;
}

/** A connection, or a session of MongoDB. */
export interface DriverConnection {
  readonly dialect: 'postgres' | 'mysql' | 'mongodb';
  /** The driver's object. */
  readonly tx: object;
  /** The state after the server's last reply. With `implicit`, the next statement begins a transaction. */
  state(): 'open' | 'idle' | 'implicit';
}

/** Receives each statement before it is sent, and returns its error if it is refused. A refused commit rolls back. */
export type Admit = (step: Step) => Error | undefined;

/** A database driver whose transactions can be watched. */
export interface Driver {
  readonly name: string;
  /** Matches the file that exports the class of its connections. */
  readonly file: RegExp;
  /** The same for its pool, and the method that passes a connection to a callback. */
  readonly pool?: { readonly file: RegExp; readonly method: string };
  /**
   * Wraps the methods of a connection's class, and returns whether it has them.
   *
   * @param open is called once for each connection
   */
  watch(exports: unknown, open: (connection: DriverConnection) => Admit): boolean;
}

/** A driver runs a callback in the async context of its socket, or of the caller that has released a connection. */
export const bindCallback = (args: Args): Args =>
  args.map((arg) => (typeof arg === 'function' ? withCurrentValues(arg as () => unknown) : arg));

export const WORK: Step = { kind: 'work' };

const LEADING_COMMENT = /^\s*\/\*.*?\*\//s;
const CONTROL = /^\s*(begin|start|set|show|savepoint|release|commit|end|rollback|abort|do 0)\b/i;
const READS = /\b(select|snapshot)\b/i;
const END = /^\s*(?:(commit|end)|rollback|abort)\b(?!.*\b(?:to|and\s+chain)\b)/is;
const LEVEL = /^\s*(?:begin|start|set\s+transaction)\b.*?\bisolation\s+level\s+(\w+(?:\s+(?:read|\w*committed))?)/is;

/** Classifies the text of a query, which can have several statements. What is not understood counts as work. */
export function stepOf(text: unknown): Step {
  const sql = typeof text === 'string' ? text.replace(LEADING_COMMENT, '') : '';
  if (!CONTROL.test(sql)) return WORK;
  const statements = sql.split(';').filter((each) => each.trim() !== '');
  const level = statements.map((each) => LEVEL.exec(each)?.[1]).findLast(Boolean);
  if (statements.some((each) => !CONTROL.test(each) || READS.test(each))) return { kind: 'work', level };
  const end = END.exec(statements.at(-1) ?? '');
  return { kind: end === null ? 'control' : end[1] ? 'commit' : 'rollback', level };
}

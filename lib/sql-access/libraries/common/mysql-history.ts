// MySQL does not report a transaction's identity or level, nor in one statement whether it is open, so the driver is
// watched instead. A mark in a statement's text identifies its connection, whichever library sent it.
import { randomUUID } from 'node:crypto';
import { MYSQL_STATUS } from '../../results.js';
import type { Step } from './driver.js';

/** The transaction in which a statement was sent. */
export interface SeenTransaction {
  readonly id: string;
  /** Whether it explicitly began with a level that keeps no snapshot. The session's default is not known. */
  readonly hasNoSnapshot: boolean;
  /** Whether a later statement has ended it, or rolled back to a savepoint. */
  isInterrupted(): boolean;
  /** Always false without autocommit, where one transaction can replace another unnoticed. */
  isOpen(): boolean;
}

const LEADING_COMMENTS = /^(?:\s|(?:--|#).*|\/\*[^]*?\*\/)*/;
const BOUNDARY = /^(?:begin(?!\s+not\b)|start\s+transaction|commit|rollback)\b(\s+(?:work\s+)?to\b)?/i;
/** A procedure, an executable comment or one of several statements can begin a transaction too. */
const OPAQUE = /\b(?:call|execute|begin|start|commit|rollback)\b/i;
const SEVERAL = /;\s*\S/;
const MARK = /\/\* nestjs_distributed_lock [\w-]{36} \*\//;
const EXPLICIT = MYSQL_STATUS.inTransaction | MYSQL_STATUS.autocommit;

const marks = new Map<string, SeenTransaction | undefined>();

/** Returns the reply to a statement, and its transaction if the driver is watched. `send` must append the mark. */
export async function sendMarked<T>(send: (mark: string) => Promise<T>): Promise<[T, SeenTransaction | undefined]> {
  const mark = `/* nestjs_distributed_lock ${randomUUID()} */`;
  marks.set(mark, undefined);
  try {
    return [await send(mark), marks.get(mark)];
  } finally {
    marks.delete(mark);
  }
}

/** Tracks the transactions of one connection from its statements, which the server runs in the order sent. */
export class MysqlHistory {
  readonly #id = randomUUID();
  #transactions = 0;
  #interruptions = 0;
  #level: string | undefined;
  #nextLevel: string | undefined;

  /** @param status returns the flags of the server's last reply */
  constructor(private readonly status: () => number | undefined) {}

  note(sql: string, { kind, level }: Step): void {
    const boundary = BOUNDARY.exec(sql.replace(LEADING_COMMENTS, ''));
    const isOpen = this.#isOpen();
    if (boundary || kind === 'commit' || kind === 'rollback') {
      this.#interruptions += 1;
      if (boundary?.[1] === undefined) [this.#transactions, this.#level] = [this.#transactions + 1, this.#nextLevel];
    } else if (!isOpen) this.#level = undefined;
    // The server refuses to change the level within a transaction.
    this.#nextLevel = isOpen ? undefined : level;
    if ((this.#level ?? this.#nextLevel) && (SEVERAL.test(sql) || (!boundary && OPAQUE.test(sql))))
      this.#level = this.#nextLevel = undefined;
    const mark = marks.size > 0 ? MARK.exec(sql)?.[0] : undefined;
    if (mark !== undefined && marks.has(mark)) marks.set(mark, this.#current());
  }

  #isOpen(): boolean {
    return ((this.status() ?? 0) & EXPLICIT) === EXPLICIT;
  }

  #current(): SeenTransaction {
    const interruptions = this.#interruptions;
    return {
      id: `${this.#id}:${this.#transactions}`,
      hasNoSnapshot: /^read\s/i.test(this.#level ?? ''),
      isInterrupted: () => this.#interruptions !== interruptions,
      isOpen: () => this.#isOpen(),
    };
  }
}

import { randomUUID } from 'node:crypto';
import { reportMark, type SeenTransaction } from '../../sql-access/mysql-marks.js';
import { MYSQL_STATUS } from '../../sql-access/results.js';
import type { Step } from './steps.js';

const LEADING_COMMENTS = /^(?:\s|(?:--|#).*|\/\*[^]*?\*\/)*/;
const BOUNDARY = /^(?:begin(?!\s+not\b)|start\s+transaction|commit|rollback)\b(\s+(?:work\s+)?to\b)?/i;
/** A procedure, an executable comment or one of several statements can begin a transaction too. */
const OPAQUE = /\b(?:call|execute|begin|start|commit|rollback)\b/i;
const SEVERAL = /;\s*\S/;
const EXPLICIT = MYSQL_STATUS.inTransaction | MYSQL_STATUS.autocommit;

/** Tracks the transactions of one connection from its statements, which the server runs in the order sent. */
export class MysqlHistory {
  readonly #id = randomUUID();
  #transactions = 0;
  #interruptions = 0;
  #level: string | undefined;
  #nextLevel: string | undefined;

  /** @param status returns the flags of the server's last reply */
  constructor(private readonly status: () => number | undefined) {}

  note(sql: string, steps: readonly Step[]): void {
    const [{ kind, level } = { kind: 'control' }] = steps;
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
    reportMark(sql, () => this.#current());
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

import { randomUUID } from 'node:crypto';
import { reportMark, type SeenTransaction } from '../../sql-access/mysql-marks.js';
import { MYSQL_STATUS } from '../../sql-access/results.js';
import type { Step } from './steps.js';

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
    for (const step of steps) this.#noteStep(step);
    reportMark(sql, () => this.#current());
  }

  #noteStep({ kind, level, isOpaque }: Step): void {
    const isOpen = this.#isOpen();
    if (kind !== 'work' && kind !== 'control') this.#interruptions += 1;
    if (kind === 'begin' || kind === 'commit' || kind === 'rollback') {
      this.#transactions += 1;
      this.#level = kind === 'begin' ? this.#nextLevel : undefined;
    } else if (!isOpen) this.#level = undefined;
    // The server refuses to change the level within a transaction.
    this.#nextLevel = isOpen ? undefined : level;
    if (isOpaque) this.#level = this.#nextLevel = undefined;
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

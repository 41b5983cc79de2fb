import { errorOf, LockStoreError } from '../../../core/errors/index.js';
import { IS_READ_ONLY } from '../../../sql-access/mysql-fragments.js';
import {
  MYSQL_PLAIN,
  MYSQL_STATUS,
  notUnderstood,
  readBigint,
  readNumber,
  readRows,
} from '../../../sql-access/results.js';
import { PooledConnection, type Lender } from '../pool/pooled-connection.js';
import type { SqlResult } from '../statement.js';
import type { MysqlClient, MysqlReply } from './mysql-driver.js';
import { isNotPrepared, isReadOnly, isSocketError, setOnOwnPool } from './mysql-errors.js';
import { socketOf } from './mysql2-internals.js';

const QUERY = /^[\s(]*(SELECT|SHOW)\b/;
const PLAIN_TEXT = /^[\w.-]*$/;

export class MysqlConnection extends PooledConnection<MysqlClient, MysqlReply> {
  protected readonly isReadOnly = isReadOnly;
  protected readonly isSocketError = isSocketError;
  protected readonly readOnlyQuery = `SELECT ${IS_READ_ONLY} AS read_only`;

  constructor(
    client: MysqlClient,
    private readonly address: string,
    lender: Lender,
    /** The statements to prepare. Cleared if the server or a proxy rejects one. */
    private readonly prepared: Set<string>,
  ) {
    super(client, `mysql at ${address}`, lender);
  }

  protected send(text: string, params: readonly unknown[], done: (error: unknown, reply?: MysqlReply) => void): void {
    const query = (): unknown => this.client.query({ ...MYSQL_PLAIN, sql: inlined(text, params) }, done);
    if (!this.prepared.has(text)) {
      query();
      return;
    }
    this.client.execute({ ...MYSQL_PLAIN, sql: text, values: params.map(portable) }, (error, reply) => {
      if (!isNotPrepared(error)) {
        done(error, reply);
        return;
      }
      this.prepared.clear();
      query();
    });
  }

  protected async discard(): Promise<void> {
    this.client.destroy();
    // destroy() only half-closes the socket, which would stay open for minutes if the server is unreachable.
    socketOf(this.client)?.destroy?.();
  }

  protected read(reply: MysqlReply, text: string): SqlResult {
    const { serverStatus } = Object(reply) as { serverStatus?: number };
    if (serverStatus !== undefined) this.#requireAutocommit(serverStatus);
    return readReply(reply, QUERY.test(text));
  }

  // Without autocommit, a lease would never become visible to other processes.
  #requireAutocommit(serverStatus: number): void {
    const { inTransaction, autocommit } = MYSQL_STATUS;
    if ((serverStatus & (inTransaction | autocommit)) === autocommit) return;
    this.destroy();
    const problem = `mysql at ${this.address}: a new connection is within a transaction, or has autocommit off. `;
    throw errorOf(LockStoreError, [problem, setOnOwnPool('autocommit = 1')], { retryable: false });
  }
}

function readReply(reply: MysqlReply, isQuery: boolean): SqlResult {
  if (isQuery) return { rows: readRows(reply), changes: 0 };
  if (Array.isArray(reply)) throw notUnderstood(reply, 'affectedRows');
  const { affectedRows, insertId } = Object(reply) as { affectedRows?: unknown; insertId?: unknown };
  return {
    rows: [],
    changes: readNumber(affectedRows, 'affectedRows'),
    insertId: readBigint(insertId, 'insertId'),
  };
}

/**
 * Sends a string with special characters as bytes, which mean the same in every character set and SQL mode. mysql2's
 * escaping fails under NO_BACKSLASH_ESCAPES.
 */
function portable(value: unknown): unknown {
  return typeof value === 'string' && !PLAIN_TEXT.test(value) ? Buffer.from(value, 'utf8') : value;
}

/** Avoids mysql2's formatting, because `queryFormat` may have replaced it. */
function inlined(text: string, values: readonly unknown[]): string {
  let next = 0;
  return text.replaceAll('?', () => literal(values[next++]));
}

function literal(value: unknown): string {
  const given = portable(value);
  if (Buffer.isBuffer(given)) return `X'${given.toString('hex')}'`;
  return typeof given === 'string' ? `'${given}'` : String(given);
}

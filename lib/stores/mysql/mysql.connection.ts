import { LockUnavailableError } from '../../core/errors/index.js';
import { MYSQL_PLAIN } from '../sql/plain-results.js';
import { PooledConnection } from '../sql/pooled.connection.js';
import { notUnderstood, readBigint, readNumber, readRows } from '../sql/read-value.js';
import type { SqlResult } from '../sql/sql.connection.js';
import type { CoreConnection, MysqlReply } from './mysql.client.js';
import { isNotPrepared, isReadOnly } from './mysql.errors.js';
import { IS_READ_ONLY } from './primary.js';

// Of the status flags that come with every answer but that of a query, of which the driver keeps them to itself.
const IN_TRANSACTION = 1;
const AUTOCOMMIT = 2;
const QUERY = /^\s*(SELECT|SHOW)\b/;
/** Statements that would commit an open transaction, or fail in it. */
const COMMITTING = /^\s*(START|CREATE|SET TRANSACTION)\b/;

/** One session of a pool of mysql2. */
export class MysqlConnection extends PooledConnection<CoreConnection, MysqlReply> {
  protected readonly isReadOnly = isReadOnly;
  protected readonly readOnlyQuery = `SELECT ${IS_READ_ONLY} AS read_only`;
  /** Whether each statement is known to commit by itself. The server's defaults or a connection listener can prevent that. */
  #clean = false;

  constructor(
    core: CoreConnection,
    private readonly address: string,
    /** Statements that sessions keep prepared. Emptied for good where the server keeps none. */
    private readonly prepared: Set<string>,
  ) {
    super(core, `mysql at ${address}`);
  }

  /** Whether the statement can be sent before the session is known to be in autocommit mode. */
  isReadyFor(text: string): boolean {
    return this.#clean || !COMMITTING.test(text);
  }

  override async query(text: string, params: readonly unknown[], timeout: number): Promise<SqlResult> {
    if (!this.isReadyFor(text)) await super.query('DO 0', [], timeout);
    return super.query(text, params, timeout);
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

  protected discard(): void {
    this.client.destroy();
    // destroy() only sends a farewell; a server that does not receive it would keep the socket for minutes.
    this.client.stream?.destroy?.();
  }

  protected read(reply: MysqlReply, text: string): SqlResult {
    const { serverStatus } = Object(reply) as { serverStatus?: number };
    // What comes later is our own doing.
    if (!this.#clean && serverStatus !== undefined) this.#requireClean(serverStatus);
    return readReply(reply, QUERY.test(text));
  }

  // A row that is not committed locks nothing.
  #requireClean(serverStatus: number): void {
    this.#clean = (serverStatus & (IN_TRANSACTION | AUTOCOMMIT)) === AUTOCOMMIT;
    if (this.#clean) return;
    this.destroy();
    throw new LockUnavailableError(
      `mysql at ${this.address}: a new connection is within a transaction, or has autocommit off. ` +
        "Switch autocommit on, on the server and in the pool's connection listeners, or pass connection instead of pool",
    );
  }
}

/**
 * @param asked whether the statement was a query, which gives rows
 * @throws LockUnavailableError when the reply is none to such a statement
 */
function readReply(reply: MysqlReply, asked: boolean): SqlResult {
  if (asked) return { rows: readRows(reply), changes: 0 };
  if (Array.isArray(reply)) throw notUnderstood(reply, 'affectedRows');
  const { affectedRows, insertId } = Object(reply) as { affectedRows?: unknown; insertId?: unknown };
  return {
    rows: [],
    changes: readNumber(affectedRows, 'affectedRows'),
    insertId: readBigint(insertId, 'insertId'),
  };
}

const PLAIN_TEXT = /^[\w.-]*$/;

/**
 * A parameter that means the same in every character set and SQL mode: text as bytes, unless it is plain. mysql2 would escape text with
 * backslashes, which a server in the mode NO_BACKSLASH_ESCAPES takes for themselves.
 */
function portable(value: unknown): unknown {
  return typeof value === 'string' && !PLAIN_TEXT.test(value) ? Buffer.from(value, 'utf8') : value;
}

/** A statement with its values in it, instead of mysql2's own formatting, which a connection may have replaced (`queryFormat`). */
function inlined(text: string, values: readonly unknown[]): string {
  let next = 0;
  return text.replaceAll('?', () => literal(values[next++]));
}

function literal(value: unknown): string {
  const given = portable(value);
  if (Buffer.isBuffer(given)) return `X'${given.toString('hex')}'`;
  return typeof given === 'string' ? `'${given}'` : String(given);
}

import { createHash } from 'node:crypto';
import type { Socket } from 'node:net';
import { PG_PLAIN } from '../sql/plain-results.js';
import { PooledConnection } from '../sql/pooled.connection.js';
import type { SqlResult } from '../sql/sql.connection.js';
import type { PgClient, PgResult } from './postgres.client.js';
import { isNotPrepared, isReadOnly } from './postgres.errors.js';
import { IS_READ_ONLY } from './postgres.server.js';

/** Whether sessions keep statements prepared. Switched off for good when it turns out that they are not real sessions. */
export interface Preparing {
  on: boolean;
}

// By text, so that a name means the same statement everywhere.
const names = new Map<string, string>();

function nameOf(text: string): string {
  let name = names.get(text);
  if (name === undefined) {
    name = `lock_${createHash('sha256').update(text).digest('hex').slice(0, 32)}`;
    names.set(text, name);
  }
  return name;
}

/** One session of a pg pool. */
export class PgConnection extends PooledConnection<PgClient, PgResult> {
  protected readonly isReadOnly = isReadOnly;
  protected readonly readOnlyQuery = `SELECT ${IS_READ_ONLY}::text AS read_only`;
  #onNotice: ((message: unknown) => void) | undefined;

  constructor(
    client: PgClient,
    address: string,
    private readonly preparing: Preparing,
  ) {
    super(client, `PostgreSQL at ${address}`);
  }

  /** Passes on what the server announces to this session. */
  receiveNotifications(notify: (payload: string) => void): void {
    this.#onNotice = (message) => notify((message as { payload?: string }).payload ?? '');
    this.client.on('notification', this.#onNotice);
  }

  protected send(text: string, values: readonly unknown[], done: (error: unknown, result?: PgResult) => void): void {
    const name = this.preparing.on && values.length > 0 ? nameOf(text) : undefined;
    const answered = (error: unknown, result?: PgResult): void => {
      if (result !== undefined || name === undefined || !isNotPrepared(error)) {
        done(error, result);
        return;
      }
      // A pooler of transactions lies between: the statement was refused before it ran.
      this.preparing.on = false;
      this.send(text, values, done);
    };
    // By its callback: the promises that pg makes cost more than the rest of the call.
    const promised = this.client.query({ text, values, name, types: PG_PLAIN.types }, answered);
    (promised as Partial<PromiseLike<PgResult>> | undefined)?.then?.((result) => answered(undefined, result), answered);
  }

  protected read({ rows, rowCount }: PgResult): SqlResult {
    return { rows: rows as SqlResult['rows'], changes: rowCount ?? 0 };
  }

  override release(): void {
    if (this.#onNotice) this.client.removeListener('notification', this.#onNotice);
    super.release();
  }

  protected discard(): void {
    resetSocket(this.client);
    // A pool reports the errors of the clients that it has back; so it gets this one when there are no more to come.
    setImmediate(() => setImmediate(() => this.client.release(true)));
  }
}

/** Ends a connection so that nothing which is still on its way out is delivered later. */
function resetSocket(client: PgClient): void {
  const { connection } = client as { connection?: { stream?: Partial<Socket> & { encrypted?: boolean } } };
  const stream = connection?.stream;
  if (!stream) return;
  if (stream.encrypted || !stream.resetAndDestroy) stream.destroy?.();
  else stream.resetAndDestroy();
}

import { createHash } from 'node:crypto';
import type { Socket } from 'node:net';
import { PG_PLAIN } from '../sql/plain-results.js';
import { PooledConnection } from '../sql/pooled.connection.js';
import type { SqlResult } from '../sql/sql.connection.js';
import type { PgClient, PgResult } from './postgres.client.js';
import { isNotPrepared, isReadOnly } from './postgres.errors.js';
import { IS_READ_ONLY } from './postgres.server.js';

/** Whether prepared statements are used. Disabled permanently once a transaction pooler is detected. */
export interface Preparing {
  on: boolean;
}

// Statement names are derived from the SQL, so that a name means the same statement on every connection.
const names = new Map<string, string>();

function nameOf(text: string): string {
  let name = names.get(text);
  if (name === undefined) {
    name = `lock_${createHash('sha256').update(text).digest('hex').slice(0, 32)}`;
    names.set(text, name);
  }
  return name;
}

/** A connection that is checked out of a pg pool. */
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

  /** Calls `notify` with the payload of each NOTIFY that this connection receives. */
  receiveNotifications(notify: (payload: string) => void): void {
    this.#onNotice = (message) => notify((message as { payload?: string }).payload ?? '');
    this.client.on('notification', this.#onNotice);
  }

  protected send(text: string, values: readonly unknown[], done: (error: unknown, result?: PgResult) => void): void {
    const name = this.preparing.on && values.length > 0 ? nameOf(text) : undefined;
    const onReply = (error: unknown, result?: PgResult): void => {
      if (result !== undefined || name === undefined || !isNotPrepared(error)) {
        done(error, result);
        return;
      }
      // A transaction pooler has moved the session. The statement did not run, so it is safe to resend it unprepared.
      this.preparing.on = false;
      this.send(text, values, done);
    };
    // Uses the callback API, because pg's promises cost more than the rest of the call.
    const promised = this.client.query({ text, values, name, types: PG_PLAIN.types }, onReply);
    (promised as Partial<PromiseLike<PgResult>> | undefined)?.then?.((result) => onReply(undefined, result), onReply);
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
    // The pool re-emits the errors of released clients, so the release waits until the socket has emitted its errors.
    setImmediate(() => setImmediate(() => this.client.release(true)));
  }
}

/** Resets the socket, so that buffered statements cannot reach the server later. */
function resetSocket(client: PgClient): void {
  const { connection } = client as { connection?: { stream?: Partial<Socket> & { encrypted?: boolean } } };
  const stream = connection?.stream;
  if (!stream) return;
  if (stream.encrypted || !stream.resetAndDestroy) stream.destroy?.();
  else stream.resetAndDestroy();
}

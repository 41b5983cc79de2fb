import { createHash } from 'node:crypto';
import type { Socket } from 'node:net';
import { PG_PLAIN } from '../../../sql/plain-results.js';
import { IS_READ_ONLY } from '../../../sql/postgres-fragments.js';
import { WakeSignal } from '../../../utils/wake-signal.js';
import { PooledConnection, type Lender } from '../pooled-connection.js';
import type { SqlResult } from '../sql-connection.js';
import type { PgClient, PgResult } from './postgres-client.js';
import { isNotPrepared, isReadOnly, isSocketError } from './postgres-errors.js';
import { requestCancel } from './server-session.js';

/** Whether prepared statements are used. Disabled permanently once a transaction pooler is detected. */
export interface Preparing {
  on: boolean;
}

/** How long a cancelled statement has to end. Without a reply by then, the pooler has not passed it on, or the connection is dead. */
const CANCEL_GRACE_MS = 500;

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
  protected readonly isSocketError = isSocketError;
  protected readonly readOnlyQuery = `SELECT ${IS_READ_ONLY}::text AS read_only`;
  #onNotice: ((message: unknown) => void) | undefined;
  #onLateReply: (() => void) | undefined;

  constructor(
    client: PgClient,
    address: string,
    lender: Lender,
    private readonly preparing: Preparing,
  ) {
    super(client, `PostgreSQL at ${address}`, lender);
  }

  /** Calls `notify` with the payload of each NOTIFY that this connection receives. */
  receiveNotifications(notify: (payload: string) => void): void {
    this.#onNotice = (message) => notify((message as { payload?: string }).payload ?? '');
    this.client.on('notification', this.#onNotice);
  }

  protected send(text: string, values: readonly unknown[], done: (error: unknown, result?: PgResult) => void): void {
    const name = this.preparing.on && values.length > 0 ? nameOf(text) : undefined;
    const onReply = (error: unknown, result?: PgResult): void => {
      this.#onLateReply?.();
      if (result !== undefined || name === undefined || this.isEnded || !isNotPrepared(error)) {
        done(error, result);
        return;
      }
      // A transaction pooler has moved the session. The statement did not run, so it is safe to resend it unprepared.
      this.preparing.on = false;
      this.send(text, values, done);
    };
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

  protected async discard(cancels: boolean): Promise<void> {
    if (cancels) await this.#cancel();
    resetSocket(this.client);
    // The pool re-emits the errors of released clients, so the release waits until the socket has emitted its errors.
    await new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
    this.client.release(true);
  }

  /** A pooler passes a cancel request on only while the client's connection is open. */
  async #cancel(): Promise<void> {
    const reply = new WakeSignal({ keepAlive: true });
    this.#onLateReply = () => reply.notify();
    if (await requestCancel(this.client)) await reply.sleep(CANCEL_GRACE_MS);
  }
}

type Stream = Partial<Socket> & { readonly encrypted?: boolean };

/** Returns the socket of a client. A client of pg-native has none. */
export function socketOf(client: PgClient): Stream | undefined {
  return (client as { connection?: { stream?: Stream } }).connection?.stream;
}

/** Resets the socket, so that buffered statements cannot reach the server later. */
function resetSocket(client: PgClient): void {
  const stream = socketOf(client);
  if (!stream) return;
  if (stream.encrypted || !stream.resetAndDestroy) stream.destroy?.();
  else stream.resetAndDestroy();
}

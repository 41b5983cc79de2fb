import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { IS_READ_ONLY } from '../../../sql/postgres-fragments.js';
import { PG_PLAIN } from '../../../sql/results.js';
import { WakeSignal } from '../../../utils/wake-signal.js';
import { PooledConnection, type Lender, type SqlResult } from '../pool/pooled-connection.js';
import { backendKeyOf, socketOf } from './pg-internals.js';
import type { PostgresClient, PostgresReply } from './postgres-driver.js';
import { isNotPrepared, isReadOnly, isSocketError } from './postgres-errors.js';

/** Whether prepared statements are used. Disabled permanently once a transaction pooler is detected. */
export interface Preparing {
  on: boolean;
}

/**
 * How long a cancelled statement has to end. Without a reply by then, the pooler has not passed it on, or the
 * connection is dead.
 */
const CANCEL_GRACE_MS = 500;
const CANCEL_REQUEST_CODE = 80_877_102;
const CANCEL_TIMEOUT_MS = 1_000;
/** When the socket of a cancel request is destroyed, if its peer never closes it. */
const CANCEL_LINGER_MS = 10 * 60_000;

// Statement names are derived from the SQL, so that a name means the same statement on every connection.
const names = new Map<string, string>();

/** A connection that is checked out of a pg pool. */
export class PostgresConnection extends PooledConnection<PostgresClient, PostgresReply> {
  protected readonly isReadOnly = isReadOnly;
  protected readonly isSocketError = isSocketError;
  protected readonly readOnlyQuery = `SELECT ${IS_READ_ONLY}::text AS read_only`;
  #onNotice: ((message: unknown) => void) | undefined;
  #onLateReply: (() => void) | undefined;

  constructor(
    client: PostgresClient,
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

  protected send(
    text: string,
    values: readonly unknown[],
    done: (error: unknown, result?: PostgresReply) => void,
  ): void {
    const name = this.preparing.on && values.length > 0 ? nameOf(text) : undefined;
    const onReply = (error: unknown, result?: PostgresReply): void => {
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
    (promised as Partial<PromiseLike<PostgresReply>> | undefined)?.then?.(
      (result) => onReply(undefined, result),
      onReply,
    );
  }

  protected read({ rows, rowCount }: PostgresReply): SqlResult {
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

function nameOf(text: string): string {
  let name = names.get(text);
  if (name === undefined) {
    name = `lock_${createHash('sha256').update(text).digest('hex').slice(0, 32)}`;
    names.set(text, name);
  }
  return name;
}

/** Resets the socket, so that buffered statements cannot reach the server later. */
function resetSocket(client: PostgresClient): void {
  const stream = socketOf(client);
  if (!stream) return;
  if (stream.encrypted || !stream.resetAndDestroy) stream.destroy?.();
  else stream.resetAndDestroy();
}

/**
 * Cancels the statement of a client, and returns whether the request was delivered. Only this request finds the
 * statement behind a pooler. See
 * https://www.postgresql.org/docs/current/protocol-flow.html#PROTOCOL-FLOW-CANCELING-REQUESTS
 */
async function requestCancel(client: PostgresClient): Promise<boolean> {
  const { host, port } = client;
  const { processID, secretKey } = backendKeyOf(client);
  if (host === undefined || port === undefined) return false;
  if (typeof processID !== 'number' || typeof secretKey !== 'number') return false;
  const request = Buffer.alloc(16);
  [16, CANCEL_REQUEST_CODE, processID, secretKey].forEach((field, index) => request.writeInt32BE(field, 4 * index));
  const socket = host.startsWith('/') ? connect(`${host}/.s.PGSQL.${port}`) : connect(port, host);
  // The socket can outlive this call, and an error without a listener would crash the process.
  socket.on('error', () => undefined);
  try {
    socket.resume().write(request);
    // The server does not reply, but closes the socket when it has processed the request.
    await once(socket, 'close', { signal: AbortSignal.timeout(CANCEL_TIMEOUT_MS) });
    return true;
  } catch {
    // PgBouncer 1.18 exits if the socket closes while it is forwarding the request to a stalled server.
    // https://github.com/pgbouncer/pgbouncer/pull/846
    if (socket.connecting) socket.destroy();
    else socket.unref().setTimeout(CANCEL_LINGER_MS, () => socket.destroy());
    return false;
  }
}

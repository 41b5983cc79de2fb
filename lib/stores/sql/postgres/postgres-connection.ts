import { hash } from 'node:crypto';
import { once } from 'node:events';
import { systemClock } from '../../../core/contract/index.js';
import { IS_READ_ONLY } from '../../../sql-access/postgres-fragments.js';
import { PG_PLAIN } from '../../../sql-access/results.js';
import { WakeSignal } from '../../../utils/wake-signal.js';
import { PooledConnection, type Lender } from '../pool/pooled-connection.js';
import type { SqlResult } from '../statement.js';
import { backendKeyOf, socketOf } from './pg-internals.js';
import type { PostgresClient, PostgresReply, PostgresStream } from './postgres-driver.js';
import { isReadOnly, isSocketError } from './postgres-errors.js';

export interface Route {
  /** Whether no pooler is in between. */
  isDirect(client: PostgresClient): boolean;
  createStream(): PostgresStream;
}

/** Without a reply by then, the pooler has not forwarded the cancel request, or the connection is dead. */
const CANCEL_GRACE_MS = 500;
const CANCEL_REQUEST_CODE = 80_877_102;
const CANCEL_TIMEOUT_MS = 1_000;
const CANCEL_LINGER_MS = 10 * 60_000;

// Names are derived from the SQL, so that they mean the same on every connection.
const names = new Map<string, string>();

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
    private readonly route: Route,
  ) {
    super(client, `PostgreSQL at ${address}`, lender);
  }

  get isDirect(): boolean {
    return this.route.isDirect(this.client);
  }

  receiveNotifications(notify: (payload: string) => void): void {
    this.#onNotice = (message) => notify((message as { payload?: string }).payload ?? '');
    this.client.on('notification', this.#onNotice);
  }

  protected send(
    text: string,
    values: readonly unknown[],
    done: (error: unknown, result?: PostgresReply) => void,
  ): void {
    // Behind a pooler, a prepared statement could remain in a session that serves other clients.
    const name = this.isDirect && values.length > 0 ? nameOf(text) : undefined;
    const onReply = (error: unknown, result?: PostgresReply): void => {
      this.#onLateReply?.();
      done(error, result);
    };
    const promised = this.client.query({ text, values: values.map(portable), name, types: PG_PLAIN.types }, onReply);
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
    if (await requestCancel(this.client, this.route).catch(() => false)) await reply.sleep(CANCEL_GRACE_MS);
  }
}

/** Sends bytes in text format, because pg-native would corrupt them by decoding them as UTF-8. */
function portable(value: unknown): unknown {
  return Buffer.isBuffer(value) ? `\\x${value.toString('hex')}` : value;
}

function nameOf(text: string): string {
  return names.getOrInsertComputed(text, () => `lock_${hash('sha256', text).slice(0, 32)}`);
}

/** Resets the socket, so that buffered statements cannot reach the server later. */
function resetSocket(client: PostgresClient): void {
  const stream = socketOf(client);
  try {
    if (stream?.writable) stream.resetAndDestroy?.();
  } catch {
    // A Unix or TLS socket has the method too, but it throws.
  }
  stream?.destroy?.();
}

/**
 * Returns whether the request was delivered. Nothing else can stop a statement behind a pooler. See
 * https://www.postgresql.org/docs/current/protocol-flow.html#PROTOCOL-FLOW-CANCELING-REQUESTS
 */
async function requestCancel(client: PostgresClient, route: Route): Promise<boolean> {
  const { host, port } = client;
  const { processID, secretKey } = backendKeyOf(client);
  if (host === undefined || port === undefined) return false;
  if (typeof processID !== 'number' || typeof secretKey !== 'number') return false;
  const request = Buffer.alloc(16);
  [16, CANCEL_REQUEST_CODE, processID, secretKey].forEach((field, index) => request.writeInt32BE(field, 4 * index));
  const socket = route.createStream();
  // Without a listener, a late error would crash the process.
  socket.on('error', () => undefined);
  if (host.startsWith('/')) socket.connect(`${host}/.s.PGSQL.${port}`);
  else socket.connect(port, host);
  socket.resume().once('connect', () => socket.write(request));
  try {
    // The server does not reply, but closes the socket when it has processed the request.
    await once(socket, 'close', { signal: AbortSignal.timeout(CANCEL_TIMEOUT_MS) });
    return true;
  } catch {
    // PgBouncer 1.18 exits if the socket closes while it is forwarding the request to a stalled server.
    // https://github.com/pgbouncer/pgbouncer/pull/846
    if (socket.connecting || socket.destroyed) socket.destroy();
    else linger(socket);
    return false;
  }
}

function linger(socket: PostgresStream): void {
  const timer = systemClock.after(CANCEL_LINGER_MS, () => socket.destroy());
  socket.once('close', () => timer.cancel()).unref?.();
}

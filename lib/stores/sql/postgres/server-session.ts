import { once } from 'node:events';
import { connect } from 'node:net';
import { readNumber, readText, unlessNull } from '../../../sql/read-value.js';
import type { RunSql, SessionId } from '../sql-connection.js';
import type { PgClient } from './postgres-client.js';

/** The start of a session in seconds since 1970, which tells it from a later one with the same pid. */
export const SESSION_START = 'extract(epoch FROM backend_start)::text';

const CANCEL_REQUEST_CODE = 80_877_102;
const CANCEL_TIMEOUT_MS = 1_000;

/** What pg keeps from the handshake. It does not document these fields, and without them nothing is cancelled. */
interface Handshake {
  readonly host?: string;
  readonly port?: number;
  readonly processID?: unknown;
  readonly secretKey?: unknown;
}

export async function identifySession(run: RunSql, client: PgClient): Promise<SessionId> {
  const { rows } = await run(
    `SELECT pid::text, ${SESSION_START} AS start FROM pg_stat_get_activity(pg_backend_pid())`,
    [],
  );
  const id = readNumber(rows[0]?.['pid'], 'pid');
  // The start is NULL after SET ROLE, and such a role cannot terminate the session either.
  const epoch = unlessNull(rows[0]?.['start'], 'start', readText);
  return { id, epoch, isDirect: id === (client as Handshake).processID };
}

/** Terminates sessions, and returns those that still existed. A session has released its locks when it is gone. */
export async function terminateSessions<Session extends Pick<SessionId, 'id' | 'epoch'>>(
  run: RunSql,
  sessions: readonly Session[],
): Promise<Session[]> {
  const { rows } = await run(
    `SELECT pid::text, pg_terminate_backend(pid)::text FROM pg_stat_activity
    WHERE (pid, ${SESSION_START}) IN (SELECT * FROM unnest($1::int[], $2::text[]))`,
    [sessions.map(({ id }) => id), sessions.map(({ epoch }) => epoch)],
  );
  const found = rows.map((row) => readNumber(row['pid'], 'pid'));
  return sessions.filter(({ id }) => found.includes(id));
}

/**
 * Cancels the statement of a client, and returns whether the request was delivered. Only this request finds the statement behind a pooler.
 * See https://www.postgresql.org/docs/current/protocol-flow.html#PROTOCOL-FLOW-CANCELING-REQUESTS
 */
export async function requestCancel(client: PgClient): Promise<boolean> {
  const { host, port, processID, secretKey } = client as Handshake;
  if (host === undefined || port === undefined) return false;
  if (typeof processID !== 'number' || typeof secretKey !== 'number') return false;
  const request = Buffer.alloc(16);
  [16, CANCEL_REQUEST_CODE, processID, secretKey].forEach((field, index) => request.writeInt32BE(field, 4 * index));
  const socket = host.startsWith('/') ? connect(`${host}/.s.PGSQL.${port}`) : connect(port, host);
  try {
    socket.resume().write(request);
    // The server does not reply, but closes the socket when it has processed the request.
    await once(socket, 'close', { signal: AbortSignal.timeout(CANCEL_TIMEOUT_MS) });
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}

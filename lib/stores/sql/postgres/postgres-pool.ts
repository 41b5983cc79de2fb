import { readBigint, readNumber, unlessNull } from '../../../sql-access/results.js';
import { ClientPool, type PoolSettings } from '../pool/client-pool.js';
import type { Lender, SessionId } from '../pool/pooled-connection.js';
import type { RunSql } from '../statement.js';
import { backendKeyOf, socketOf } from './pg-internals.js';
import { PostgresConnection, type Route } from './postgres-connection.js';
import {
  createStream,
  ownPool,
  poolLike,
  type CallbackPool,
  type PostgresClient,
  type PostgresSource,
} from './postgres-driver.js';
import { isReadOnly, isTimeout } from './postgres-errors.js';

/** Distinguishes a session from a later one with the same pid. */
const SESSION_START = '(extract(epoch FROM backend_start) * 1000000)::bigint';

export class PostgresClientPool extends ClientPool<CallbackPool, PostgresClient, PostgresConnection> {
  protected readonly isReadOnlyError = isReadOnly;
  protected readonly isTimeout = isTimeout;
  protected readonly terminate = terminateSessions;
  protected readonly socketOf = socketOf;
  /** The clients whose session has the pid from their handshake. A pooler makes that pid up. */
  readonly #direct = new WeakSet<PostgresClient>();
  readonly #route: Route = {
    isDirect: (client) => this.#direct.has(client),
    createStream: () => createStream(this.settings.source),
  };
  readonly #connecting = new Set<PostgresClient>();

  constructor(private readonly settings: PoolSettings & { readonly source: PostgresSource }) {
    super('PostgreSQL', settings);
  }

  protected async create(): Promise<CallbackPool> {
    const { source } = this.settings;
    const { config, template } = source;
    const onClient = (client: PostgresClient): void => {
      if (socketOf(client) === undefined) return;
      this.#connecting.add(client);
      client.on('end', () => this.#connecting.delete(client));
    };
    const pool = template ? poolLike(template, config, onClient) : await ownPool(config, onClient);
    pool.on('connect', (client) => {
      this.#connecting.delete(client);
      this.initialize(client, source, 'connect');
    });
    // Without a listener, an error on an idle connection would crash the process.
    pool.on('error', () => undefined);
    return pool;
  }

  protected async end(pool: CallbackPool): Promise<void> {
    const ended = pool.end();
    // The pool would wait for these clients as long as the server is unresponsive.
    for (const client of this.#connecting) socketOf(client)?.destroy?.();
    await ended;
  }

  protected checkOut(pool: CallbackPool, done: (error: unknown, client?: PostgresClient) => void): void {
    // Uses the callback API: an error emitted at checkout would crash the process before a promise could settle.
    pool.connect(done);
  }

  protected open(client: PostgresClient, lender: Lender): PostgresConnection {
    return new PostgresConnection(client, this.address, lender, this.#route);
  }

  protected async identify(run: RunSql, client: PostgresClient): Promise<SessionId | undefined> {
    const { rows } = await run(
      `SELECT pid::text, ${SESSION_START}::text AS start FROM pg_stat_get_activity(pg_backend_pid())`,
      [],
    );
    const id = readNumber(rows[0]?.['pid'], 'pid');
    if (id !== backendKeyOf(client).processID) return undefined;
    this.#direct.add(client);
    // The start is NULL after SET ROLE, and such a role cannot terminate the session either.
    const start = unlessNull(rows[0]?.['start'], 'start', readBigint);
    return start === undefined ? undefined : { id, epoch: String(start) };
  }

  protected idleCount({ idleCount, waitingCount }: CallbackPool): number {
    // pg hands out an idle connection in the next tick.
    return idleCount - waitingCount;
  }
}

/**
 * Pgpool-II recognizes the call only with a literal pid, in a statement without parameters. It takes any other
 * termination for a shutdown of the server, and detaches that server for all its clients.
 */
async function terminateSessions(run: RunSql, sessions: readonly SessionId[]): Promise<SessionId[]> {
  const found: SessionId[] = [];
  for (const session of sessions) {
    const { rows } = await run(
      `SELECT pg_terminate_backend(${session.id})::text FROM pg_stat_activity
      WHERE pid = ${session.id} AND ${SESSION_START} = ${session.epoch}`,
      [],
    );
    if (rows.length > 0) found.push(session);
  }
  return found;
}

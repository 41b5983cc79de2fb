import { systemClock, type Timer } from '../../../core/contract/index.js';
import { within } from '../../../core/deadline.js';
import { readNumber, readText } from '../../../sql-access/results.js';
import { ClientPool, MAX_IDLE_MS } from '../pool/client-pool.js';
import type { Lender, SessionId } from '../pool/pooled-connection.js';
import type { RunSql } from '../statement.js';
import { MysqlConnection } from './mysql-connection.js';
import { ownPool, type CallbackPool, type MysqlClient } from './mysql-driver.js';
import { errorNumber, isReadOnly, isTimeout } from './mysql-errors.js';
import type { MysqlSettings } from './mysql-options.js';
import { idleCountOf, optionsOf, poolLike, socketOf } from './mysql2-internals.js';

/** Changes with each restart: the high bits of `UUID_SHORT()` are the server's id and start time. */
const SERVER_RUN = `CONCAT(@@hostname, ':', @@port, ':', UUID_SHORT() >> 24)`;
const NO_SUCH_THREAD = 1094;
const CLOSE_TIMEOUT_MS = 1_000;

export class MysqlClientPool extends ClientPool<CallbackPool, MysqlClient, MysqlConnection> {
  /** The statements worth preparing: those that run for every lock, and have a fixed number of parameters. */
  readonly prepared = new Set<string>();
  protected readonly isReadOnlyError = isReadOnly;
  protected readonly isTimeout = isTimeout;
  protected readonly identify = identifySession;
  protected readonly terminate = terminateSessions;
  protected readonly socketOf = socketOf;
  protected readonly idleCount = idleCountOf;

  constructor(private readonly settings: MysqlSettings) {
    super('mysql', settings);
  }

  /** Available once the pool has been created. */
  get database(): string | undefined {
    const { database } = (this.pool && optionsOf(this.pool)) ?? {};
    return typeof database === 'string' && database !== '' ? database : undefined;
  }

  protected async create(): Promise<CallbackPool> {
    const { config, template } = this.settings.source;
    const pool = template ? (poolLike(template, config) as CallbackPool) : await ownPool(config);
    pool.on('connection', (connection) => this.initialize(connection, this.settings.source, 'connection'));
    closeWhenIdle(pool);
    return pool;
  }

  protected async end(pool: CallbackPool): Promise<void> {
    // An unresponsive server must not block the shutdown.
    await within(new Promise((resolve) => pool.end(resolve)), CLOSE_TIMEOUT_MS, 'closing').catch(() => undefined);
  }

  protected checkOut(pool: CallbackPool, done: (error: unknown, client?: MysqlClient) => void): void {
    pool.getConnection(done);
  }

  protected open(client: MysqlClient, lender: Lender): MysqlConnection {
    return new MysqlConnection(client, this.address, lender, this.prepared);
  }
}

/** Each connection has its own timer, because the pool reuses the newest and leaves the others idle. */
function closeWhenIdle(pool: CallbackPool): void {
  const timers = new WeakMap<MysqlClient, Timer>();
  pool.on('acquire', (client) => timers.get(client)?.cancel());
  pool.on('release', (client) => {
    const timer = systemClock.after(MAX_IDLE_MS, () => client.destroy());
    timers.set(client, timer);
  });
}

async function identifySession(run: RunSql, { threadId }: MysqlClient): Promise<SessionId | undefined> {
  const { rows } = await run(`SELECT CONNECTION_ID() AS id, ${SERVER_RUN} AS epoch`, []);
  const id = readNumber(rows[0]?.['id'], 'id');
  return id === threadId ? { id, epoch: readText(rows[0]?.['epoch'], 'epoch') } : undefined;
}

async function terminateSessions(run: RunSql, sessions: readonly SessionId[]): Promise<SessionId[]> {
  const { rows } = await run(`SELECT ${SERVER_RUN} AS epoch`, []);
  const current = readText(rows[0]?.['epoch'], 'epoch');
  const found: SessionId[] = [];
  for (const session of sessions) {
    // After a restart or failover the session is gone, and its id may belong to another client.
    if (session.epoch === current && (await terminateConnection(run, session.id))) found.push(session);
  }
  return found;
}

/** Returns whether the connection still existed. */
async function terminateConnection(run: RunSql, connection: number): Promise<boolean> {
  try {
    await run(`KILL CONNECTION ${connection}`, []);
    return true;
  } catch (error) {
    if (errorNumber(error) === NO_SUCH_THREAD) return false;
    throw error;
  }
}

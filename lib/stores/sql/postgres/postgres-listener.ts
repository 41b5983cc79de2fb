import { randomBytes } from 'node:crypto';
import { systemClock, type Timer } from '../../../core/contract/index.js';
import { within } from '../../../core/deadline.js';
import { readNumber } from '../../../sql-access/results.js';
import { backoff } from '../../../utils/backoff.js';
import type { SqlListener } from '../sql-database.js';
import type { PostgresConnection } from './postgres-connection.js';
import { toLockError } from './postgres-errors.js';
import type { PostgresSettings } from './postgres-options.js';
import type { PostgresClientPool } from './postgres-pool.js';

// A single failure is normal when the server restarts.
const FAILURES_TO_REPORT = 3;
const BACKOFF = { initial: 100, max: 10_000 };
// Some proxies never deliver notifications, so frequent retries would be wasted.
const UNDELIVERED_RETRY_MS = 60_000;
// Keeps the connection between consecutive waits, such as those of a worker loop.
const LINGER_MS = 2_500;
// A busy transaction pooler can pass one round by chance.
const SESSION_CHECK_ROUNDS = 12;

/** Receives release notifications over one LISTEN connection, which it keeps only while there are waiters. */
export class PostgresListener implements SqlListener {
  onWarning: ((warning: string) => void) | undefined;
  onNotification: ((payload: string) => void) | undefined;
  #connection: PostgresConnection | undefined;
  #live = false;
  #closed = false;
  /** Neither connected nor trying to connect. */
  #idle = true;
  #waiters = 0;
  #lastWaitEndedAt = -Infinity;
  #timer: Timer | undefined;
  #failures = 0;
  #reported = false;

  constructor(
    private readonly pool: PostgresClientPool,
    private readonly settings: PostgresSettings,
  ) {}

  get live(): boolean {
    return this.#live;
  }

  addWaiter(): void {
    this.#waiters += 1;
    if (!this.#idle || this.#closed) return;
    this.#idle = false;
    void this.#listen();
  }

  removeWaiter(): void {
    this.#waiters -= 1;
    this.#lastWaitEndedAt = performance.now();
  }

  close(): void {
    this.#closed = true;
    this.#stop();
  }

  get #neededForMs(): number {
    return this.#waiters > 0 ? LINGER_MS : this.#lastWaitEndedAt + LINGER_MS - performance.now();
  }

  async #listen(): Promise<void> {
    const { connectTimeout, commandTimeout, channel } = this.settings;
    let other: PostgresConnection | undefined;
    try {
      // Taken first because it is always released, while a failure destroys the listening connection.
      other = await this.pool.connect(connectTimeout);
      // A short timeout, because `other` may be the pool's only connection. A slow login serves the next attempt.
      const connection = await this.pool.connect(commandTimeout);
      if (this.#closed) {
        connection.release();
        return;
      }
      this.#connection = connection;
      connection.onEnded = () => this.#reconnectAfter(backoff(0, BACKOFF));
      const probe = randomBytes(16).toString('hex');
      const echoed = new Promise<void>((resolve) => {
        connection.receiveNotifications((payload) => (payload === probe ? resolve() : this.onNotification?.(payload)));
      });
      await connection.verifyPrimary(commandTimeout);
      if (!connection.isDirect && (await this.#sharesSessions(connection, other))) {
        // LISTEN would remain in a session that serves other clients, and UNLISTEN could not find it again.
        connection.release();
        this.close();
        return;
      }
      await connection.query(`LISTEN "${channel}"`, [], commandTimeout);
      await other.verifyPrimary(commandTimeout);
      await other.query('SELECT pg_notify($1, $2)', [channel, probe], commandTimeout);
      other.release();
      const arrives = await within(echoed, commandTimeout, 'a test notification').then(
        () => true,
        () => false,
      );
      // The connection has failed meanwhile, and a reconnect is already scheduled.
      if (this.#connection !== connection) return;
      if (!arrives) {
        this.#reconnectAfter(UNDELIVERED_RETRY_MS);
        return;
      }
      this.#failures = 0;
      this.#live = true;
      if (this.#reported) this.onWarning?.(`postgres at ${this.settings.address}: wake-ups arrive again.`);
      this.#reported = false;
      this.#keepAlive(connection);
    } catch (error) {
      this.#failures += 1;
      if (this.#failures === FAILURES_TO_REPORT) this.#report(error);
      this.#reconnectAfter(backoff(this.#failures, BACKOFF));
    } finally {
      other?.release();
    }
  }

  #report(cause: unknown): void {
    this.#reported = true;
    this.onWarning?.(
      `${toLockError(cause, this.settings.address).message}. Wake-ups are unavailable. ` +
        'The store keeps reconnecting; until it succeeds, waiters poll more often.',
    );
  }

  /**
   * Detects a transaction pooler without changing any session. One that prefers its most recent session gives it to two
   * connections, and one that rotates its sessions gives two of them to one connection.
   */
  async #sharesSessions(connection: PostgresConnection, other: PostgresConnection): Promise<boolean> {
    const { commandTimeout } = this.settings;
    const pidOf = async (each: PostgresConnection): Promise<number> => {
      const { rows } = await each.query('SELECT pg_backend_pid()::text AS pid', [], commandTimeout);
      return readNumber(rows[0]?.['pid'], 'pid');
    };
    const own = await pidOf(connection);
    for (let round = 0; round < SESSION_CHECK_ROUNDS; round += 1) {
      // Not in strict alternation, which would match the rotation of two sessions.
      const pids = [await pidOf(other), await pidOf(connection), await pidOf(connection)];
      if (pids[0] === own || pids[1] !== own || pids[2] !== own) return true;
    }
    return false;
  }

  /** Verifies the connection periodically: a dead connection or a demoted primary is otherwise just silent. */
  #keepAlive(connection: PostgresConnection): void {
    const { keepAlive } = this.settings;
    const neededForMs = this.#neededForMs;
    if (neededForMs <= 0) {
      this.#release(connection);
      return;
    }
    this.#timer = systemClock.after(Math.min(keepAlive, neededForMs), () => {
      const still = (next: () => void) => (): void => (this.#connection === connection ? next() : undefined);
      connection.verifyPrimary(keepAlive).then(
        still(() => this.#keepAlive(connection)),
        still(() => this.#reconnectAfter(backoff(0, BACKOFF))),
      );
    });
  }

  #release(connection: PostgresConnection): void {
    this.#live = false;
    this.#idle = true;
    this.#connection = undefined;
    connection.onEnded = undefined;
    const { channel, commandTimeout } = this.settings;
    // The next user of the connection must not receive notifications.
    connection.query(`UNLISTEN "${channel}"`, [], commandTimeout).then(
      () => connection.release(),
      () => connection.destroy(),
    );
  }

  #reconnectAfter(delay: number): void {
    this.#stop();
    if (this.#closed) return;
    this.#timer = systemClock.after(delay, () => {
      this.#idle = this.#neededForMs <= 0;
      if (!this.#idle) void this.#listen();
    });
  }

  #stop(): void {
    this.#live = false;
    this.#timer?.cancel();
    const connection = this.#connection;
    this.#connection = undefined;
    if (!connection) return;
    connection.onEnded = undefined;
    // Destroyed instead of released, because it is still subscribed to the channel.
    connection.destroy();
  }
}

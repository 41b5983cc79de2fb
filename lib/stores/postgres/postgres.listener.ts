import { randomBytes } from 'node:crypto';
import { systemClock, type Timer } from '../../core/contract/index.js';
import { within } from '../shared/bounded.js';
import type { TablePush } from '../sql/sql.connection.js';
import type { PgConnection } from './postgres.connection.js';
import { toLockError } from './postgres.errors.js';
import type { PostgresSettings } from './postgres.options.js';
import type { PgSessions } from './postgres.pool.js';

// One is what a restart of the server costs.
const FAILURES_TO_REPORT = 3;
const FIRST_PAUSE = 100;
const LONGEST_PAUSE = 10_000;
// Behind transaction pooling nothing arrives, however often one tries.
const UNREACHED_PAUSE = 60_000;
// Waits that follow one another, as those of a worker in a loop, keep it.
const LINGER = 2_000;

/**
 * Receives the releases that are announced on a channel, over one connection, which is made again when it ends. It lasts from a
 * wait until nobody has waited for a while, and then returns to the pool. While it receives nothing,
 * waiters look often.
 *
 * That somebody waits is known from being asked whether it is {@link live}: every look of a waiter does.
 */
export class PgListener implements TablePush {
  onWarning: ((warning: string) => void) | undefined;
  #notify: ((owner: string) => void) | undefined;
  #connection: PgConnection | undefined;
  #live = false;
  #closed = false;
  /** Whether neither a connection nor a try for one is wanted. */
  #resting = true;
  #askedAt = -Infinity;
  #timer: Timer | undefined;
  #failures = 0;
  #reported = false;

  constructor(
    private readonly sessions: PgSessions,
    private readonly settings: PostgresSettings,
  ) {}

  get live(): boolean {
    this.#wake();
    return this.#live;
  }

  start(notify: (owner: string) => void): void {
    this.#notify ??= notify;
    this.#wake();
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#stop();
  }

  #wake(): void {
    this.#askedAt = performance.now();
    if (!this.#resting || this.#closed) return;
    this.#resting = false;
    void this.#listen();
  }

  /** ms for which it is still wanted. Those who wait may look, and thereby ask, as rarely as every `pollInterval`. */
  get #wanted(): number {
    return this.#askedAt + LINGER + this.settings.pollInterval - performance.now();
  }

  async #listen(): Promise<void> {
    const { connectTimeout, commandTimeout, channel } = this.settings;
    try {
      const connection = await this.sessions.connect(connectTimeout);
      if (this.#closed) {
        connection.release();
        return;
      }
      this.#connection = connection;
      connection.onEnded = () => this.#again(FIRST_PAUSE);
      const word = randomBytes(16).toString('hex');
      const echoed = new Promise<void>((resolve) => {
        connection.receiveNotifications((payload) => (payload === word ? resolve() : this.#notify?.(payload)));
      });
      await connection.verifyPrimary(commandTimeout);
      await connection.query(`LISTEN "${channel}"`, [], commandTimeout);
      await this.#announce(word);
      const arrives = await within(echoed, commandTimeout, 'an announcement').then(
        () => true,
        () => false,
      );
      // It has ended meanwhile, and there is another or will be.
      if (this.#connection !== connection) return;
      if (!arrives) {
        this.#again(UNREACHED_PAUSE);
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
      this.#again(Math.min(FIRST_PAUSE * 2 ** this.#failures, LONGEST_PAUSE));
    }
  }

  #report(cause: unknown): void {
    this.#reported = true;
    this.onWarning?.(
      `${toLockError(cause, this.settings.address).message}. So nobody listens for wake-ups; it is tried again, and until then a process ` +
        'that waits looks for a free key by itself, often.',
    );
  }

  /** From another session: through a pooler of transactions it does not arrive. */
  async #announce(word: string): Promise<void> {
    const { connectTimeout, commandTimeout, channel } = this.settings;
    const other = await this.sessions.connect(connectTimeout);
    try {
      await other.verifyPrimary(commandTimeout);
      await other.query('SELECT pg_notify($1, $2)', [channel, word], commandTimeout);
    } finally {
      other.release();
    }
  }

  /** A connection that is dead, or that leads to a demoted primary, looks just like a quiet one. */
  #keepAlive(connection: PgConnection): void {
    const { keepAlive } = this.settings;
    const wanted = this.#wanted;
    if (wanted <= 0) {
      this.#release(connection);
      return;
    }
    this.#timer = systemClock.after(Math.min(keepAlive, wanted), () => {
      const still = (next: () => void) => (): void => (this.#connection === connection ? next() : undefined);
      connection.verifyPrimary(keepAlive).then(
        still(() => this.#keepAlive(connection)),
        still(() => this.#again(FIRST_PAUSE)),
      );
    });
  }

  #release(connection: PgConnection): void {
    this.#live = false;
    this.#resting = true;
    this.#connection = undefined;
    connection.onEnded = undefined;
    const { channel, commandTimeout } = this.settings;
    // Its next user expects no notifications.
    connection.query(`UNLISTEN "${channel}"`, [], commandTimeout).then(
      () => connection.release(),
      () => connection.destroy(),
    );
  }

  #again(pause: number): void {
    this.#stop();
    if (this.#closed) return;
    this.#timer = systemClock.after(pause, () => {
      this.#resting = this.#wanted <= 0;
      if (!this.#resting) void this.#listen();
    });
  }

  #stop(): void {
    this.#live = false;
    this.#timer?.cancel();
    const connection = this.#connection;
    this.#connection = undefined;
    if (!connection) return;
    connection.onEnded = undefined;
    // It listens, which its next user does not expect.
    connection.destroy();
  }
}

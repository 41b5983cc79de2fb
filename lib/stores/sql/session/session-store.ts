import type {
  AcquireRequest,
  AcquireResult,
  LockStore,
  StoreGuarantees,
  StoreInspection,
} from '../../../core/contract/index.js';
import { unlessAborted } from '../../../utils/cancellation.js';
import { Lifecycle } from '../../common/lifecycle.js';
import type { SqlPool } from '../pool/sql-connection.js';
import { Sweeper } from '../sweeper.js';
import { SERVER_GUARANTEES, type UseConnection } from '../table-setup.js';
import type { SessionDialect } from './session-dialect.js';
import { SessionLocks } from './session-locks.js';
import { SessionPool } from './session-pool.js';
import type { SessionHold, SessionSettings } from './session.js';

/**
 * A store whose locks last as long as a session of an SQL server. They need no renewal: when the session ends for any
 * reason, the server releases them and their holders are notified.
 *
 * Every `keepAlive`, a session that holds locks verifies that its server is the primary. It is closed if not, or if
 * there is no reply within another `keepAlive`. So a holder detects a dead connection or a demoted server within 2 ×
 * `keepAlive`. Another process may acquire the key before that; the fencing token protects against this.
 */
export class SessionStore implements LockStore {
  readonly name: string;
  readonly guarantees: StoreGuarantees;
  readonly modes: LockStore['modes'];
  readonly capacity: number | undefined;
  readonly waitCapacity: number;

  readonly #sessions: SessionPool;
  readonly #locks: SessionLocks;
  readonly #sweeper: Sweeper | undefined;
  readonly #lifecycle: Lifecycle<void>;
  readonly #useForSetup: UseConnection = (work) => this.#sessions.withPrimary(work);

  constructor(
    private readonly dialect: SessionDialect,
    private readonly pool: SqlPool,
    private readonly settings: SessionSettings,
  ) {
    this.name = dialect.name;
    this.modes = dialect.modes;
    this.guarantees = { ...SERVER_GUARANTEES, fifo: dialect.fifo, expiry: 'connection', wakeUp: 'push' };
    if (!dialect.shares) this.capacity = settings.maxConnections;
    this.waitCapacity = settings.maxConnections;
    this.#sessions = new SessionPool(dialect, pool, settings, (session) => this.#locks.ended(session));
    this.#locks = new SessionLocks(dialect, this.#sessions, settings);
    this.#lifecycle = new Lifecycle({
      name: dialect.name,
      open: ({ signal }) => unlessAborted(this.#open(), signal),
      dispose: async (closed) => {
        await this.#sessions.close(closed);
        await pool.close();
      },
    });
    const sweep = dialect.sweep?.bind(dialect);
    if (sweep) this.#sweeper = new Sweeper(() => this.#sessions.withPrimary(sweep));
  }

  get description(): string {
    return `mode ${this.settings.mode}, ${this.pool.address}`;
  }

  open(): Promise<void> {
    return this.#lifecycle.open();
  }

  async acquire(request: AcquireRequest): Promise<AcquireResult> {
    this.#lifecycle.signal.throwIfAborted();
    this.#sweeper?.maybeSweep();
    return this.#reported(async () => {
      const hold = this.#locks.held(request.owner) ?? (await this.#locks.tryLock(request));
      if (hold) return { acquired: true, hold };
      if (!request.wait) {
        const holder = await this.#sessions.withPrimary((query) => this.dialect.inspect(query, request.key));
        return { acquired: false, holder: holder && { label: holder.label } };
      }
      // Reported now, so that a short wait that times out before the first poll ends as contention.
      request.onStatus({ kind: 'contended', queued: false });
      return { acquired: true, hold: await this.#wait(request) };
    });
  }

  /** Also works while the store is closing, because it waits only for operations that are already in flight. */
  async abandon(_key: string, owner: string): Promise<void> {
    await this.#reported(() => this.#locks.abandon(owner));
  }

  async inspect(key: string): Promise<StoreInspection | undefined> {
    this.#lifecycle.signal.throwIfAborted();
    return this.#reported(() => this.#sessions.withPrimary((query) => this.dialect.inspect(query, key)));
  }

  async forceRelease(key: string): Promise<boolean> {
    this.#lifecycle.signal.throwIfAborted();
    return this.#reported(() => this.#sessions.withPrimary((query) => this.dialect.forceRelease(query, key)));
  }

  close(): Promise<void> {
    return this.#lifecycle.close();
  }

  async #open(): Promise<void> {
    await this.#reported(async () => {
      await this.dialect.check(this.pool);
      await this.dialect.setup.open(this.pool, this.#useForSetup);
    });
    this.#sweeper?.maybeSweep();
  }

  async #wait(request: AcquireRequest): Promise<SessionHold> {
    const signal = AbortSignal.any([request.signal, this.#lifecycle.signal]);
    for (;;) {
      signal.throwIfAborted();
      const hold = await this.#locks.lock(request, signal);
      if (hold) return hold;
    }
  }

  /** Runs `work`, once more if its tables had to be restored, and converts its error. */
  async #reported<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work().catch(async (error: unknown) => {
        if (await this.dialect.setup.repair(error, this.#useForSetup)) return work();
        throw error;
      });
    } catch (error) {
      throw this.dialect.toLockError(error, this.pool.address);
    }
  }
}

import {
  leaseDeadline,
  type AcquireRequest,
  type AcquireResult,
  type ListedKey,
  type ListRequest,
  type LockStore,
  type RenewOutcome,
  type RenewRequest,
  type StoreGuarantees,
  type StoreHold,
  type StoreInspection,
  type TransferRequest,
} from '../../../core/contract/index.js';
import { inChunks, inGroups } from '../../../utils/in-chunks.js';
import { WakeSignal } from '../../../utils/wake-signal.js';
import { extend, isShared, LeaseHold, leasesOf, SharedHold, type Releaser } from '../../common/lease-hold.js';
import { Pruner } from '../../common/pruner.js';
import { closedError } from '../../common/store-errors.js';
import { waitLoop, type Attempt, type Contention } from '../../common/wait-loop.js';
import { Sweeper } from '../sweeper.js';
import type { AttemptResult, LockTable, Refused } from './lock-table.js';
import { SharedLocks } from './shared-locks.js';
import { pollDelay, type SqlWaiters } from './sql-waiters.js';

const NEW_TICKET_POLL_MS = 20;
/** The poll interval of a long wait, as a fraction of the time without a change. */
const SLOWDOWN_FRACTION = 1 / 20;
const MAX_SLOWDOWN_MS = 500;
/** A waiter for a permit polls sooner after its queue has moved, because further permits will follow. */
const MOVING_QUEUE_SPEED_UP = 4;
const MAX_RENEWAL_BATCH = 500;

/**
 * A store in which each lock is a table row with a lease.
 *
 * Waiting processes are served in the order of their tickets. A ticket expires `ticketLife` ms after its last renewal,
 * which limits how long a crashed waiter blocks the queue. A process that stalls for longer may be overtaken, but
 * regains its position when it resumes.
 */
export class SqlStore implements LockStore {
  readonly name: string;
  readonly guarantees: StoreGuarantees;
  readonly modes = ['exclusive', 'shared', 'permits'] as const;
  onWarning: ((warning: string) => void) | undefined;

  readonly #sweeper: Sweeper;
  readonly #shared: SharedLocks;
  readonly #releaser: Releaser;
  readonly #sharedReleaser: Releaser;
  #shares = false;
  /** The holds by owner, so that an owner that retries receives the same token. */
  readonly #holds = new Map<string, LeaseHold>();
  readonly #pruner = new Pruner(() => this.#forgetExpired());

  constructor(
    private readonly table: LockTable,
    private readonly waiters: SqlWaiters,
    private readonly ticketLife: number,
  ) {
    this.name = table.name;
    this.guarantees = table.guarantees;
    this.#shared = new SharedLocks(table);
    this.#releaser = this.#releaserOf(table);
    this.#sharedReleaser = this.#releaserOf(this.#shared);
    const warn = (warning: string): void => this.onWarning?.(warning);
    table.onWarning = warn;
    if (waiters.listener) waiters.listener.onWarning = warn;
    waiters.onTurn = (owner) => this.#shared.giveTurn(owner);
    this.#sweeper = new Sweeper(() => table.sweep(), warn);
  }

  get description(): string | undefined {
    return this.table.description;
  }

  get warnings(): readonly string[] {
    return this.table.warnings ?? [];
  }

  async open(): Promise<void> {
    await this.table.open();
    this.#sweeper.maybeSweep();
  }

  acquire(request: AcquireRequest): Promise<AcquireResult> {
    return this.#attempt(request, request.wait ? this.ticketLife : undefined).then((attempted) => {
      const result = this.#granted(request, attempted);
      this.#sweeper.maybeSweep();
      if (result instanceof LeaseHold) return { acquired: true, hold: result };
      const { holder, queued = true } = result;
      if (!request.wait) return { acquired: false, holder };
      // Reported now, so that a wait that ends before the first poll counts as contention.
      request.onStatus({ kind: 'contended', holder, queued });
      if (request.mode.limit > 1) return this.#waitShared(request, result);
      return waitLoop(request, this.waiters, this.#poller(request));
    });
  }

  async abandon(key: string, owner: string): Promise<void> {
    this.#holds.delete(owner);
    await this.table.abandon(key, owner);
    if (this.#shares) await this.#shared.abandon(key, owner);
  }

  renew(requests: readonly RenewRequest[]): Promise<RenewOutcome[]> {
    return inGroups(requests, isShared, (group) =>
      inChunks(group, MAX_RENEWAL_BATCH, async (chunk) => {
        const start = performance.now();
        const table = chunk.some(isShared) ? this.#shared : this.table;
        const renewals = await table.renew(leasesOf(chunk));
        return chunk.map(({ hold, ttl }) => {
          const outcome = renewals.get(hold.owner) ?? 'lost';
          if (outcome === 'renewed') extend(hold, start, ttl);
          return outcome;
        });
      }),
    );
  }

  async transfer({ from, ...next }: TransferRequest): Promise<StoreHold | undefined> {
    const { key, owner, ttl } = next;
    const start = performance.now();
    this.#holds.delete(from);
    const fence = await this.table.transfer(from, next);
    return fence === undefined
      ? undefined
      : new LeaseHold(key, owner, fence, leaseDeadline(start, ttl), this.#releaser);
  }

  inspect(key: string): Promise<StoreInspection | undefined> {
    return this.table.inspect(key);
  }

  list(request: ListRequest): Promise<ListedKey[]> {
    return this.table.list(request);
  }

  async forceRelease(key: string, owner?: string): Promise<boolean> {
    if (owner === undefined) return this.table.forceRelease(key);
    return (await this.table.release(key, owner)) || this.#shared.release(key, owner);
  }

  close(): Promise<void> {
    this.waiters.close(closedError(this.name));
    return this.table.close();
  }

  #attempt(request: AcquireRequest, ticketLife: number | undefined, again = false): Promise<AttemptResult> {
    if (request.mode.limit > 1) {
      this.#shares = true;
      return this.#shared.acquire(request, ticketLife, !again);
    }
    return again && ticketLife !== undefined
      ? this.table.poll(request, ticketLife)
      : this.table.acquire(request, ticketLife);
  }

  /**
   * Polls more slowly while the position and the holder stay the same, as for a leader's candidate. That delays a
   * hand-off by only a fraction of the holding time.
   */
  #poller(request: AcquireRequest): Attempt {
    const speedUp = request.mode.limit > 1 && this.guarantees.wakeUp === 'poll' ? MOVING_QUEUE_SPEED_UP : 1;
    let last: Refused | undefined;
    let changedAt = performance.now();
    return async () => {
      const slowdown = Math.min((performance.now() - changedAt) * SLOWDOWN_FRACTION, MAX_SLOWDOWN_MS);
      const ticketLife = Math.max(this.ticketLife, 4 * slowdown);
      const polled = this.#granted(request, await this.#attempt(request, ticketLife, true));
      if (polled instanceof LeaseHold) return polled;
      const hasChanged = polled.ahead !== last?.ahead || polled.holder?.label !== last.holder?.label;
      last = polled;
      if (!hasChanged) return this.#contention(polled, slowdown, ticketLife);
      changedAt = performance.now();
      const { holder, retryIn } = this.#contention(polled);
      return { holder, retryIn: retryIn / speedUp };
    };
  }

  /** The poll of another waiter in this process can also wake this one. */
  async #waitShared(request: AcquireRequest, refused: Refused): Promise<AcquireResult> {
    const wakeSignal = new WakeSignal();
    const stopWaiting = this.#shared.addWaiter(request.owner, wakeSignal);
    try {
      return await waitLoop(request, this.waiters, this.#poller(request), this.#contention(refused), wakeSignal);
    } finally {
      stopWaiting();
    }
  }

  #contention(polled: Refused, slowdown = 0, ticketLife = this.ticketLife): Contention {
    const { pace } = this.waiters;
    const minInterval = Math.max(pace.minInterval ?? 0, slowdown);
    const retryIn = polled.newTicket ? NEW_TICKET_POLL_MS : pollDelay(polled, { ...pace, minInterval, ticketLife });
    return { holder: polled.holder, retryIn };
  }

  #granted({ key, owner, ttl, mode }: AcquireRequest, result: AttemptResult): LeaseHold | Refused {
    if (!result.granted) return result;
    const before = this.#holds.get(owner);
    const fence = before !== undefined && performance.now() < before.validUntil ? before.fence : result.fence;
    const validUntil = leaseDeadline(result.start, ttl);
    const hold =
      mode.limit > 1
        ? new SharedHold(key, owner, fence, validUntil, this.#sharedReleaser)
        : new LeaseHold(key, owner, fence, validUntil, this.#releaser);
    this.#pruner.beforeAddition();
    this.#holds.set(owner, hold);
    return hold;
  }

  #forgetExpired(): number {
    const now = performance.now();
    for (const { owner, validUntil } of this.#holds.values()) if (validUntil <= now) this.#holds.delete(owner);
    return this.#holds.size;
  }

  #releaserOf(table: Releaser): Releaser {
    return {
      release: (key, owner) => {
        this.#holds.delete(owner);
        return table.release(key, owner);
      },
    };
  }
}

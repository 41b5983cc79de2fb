import { setTimeout as sleep } from 'node:timers/promises';
import type { ListedKey, ListRequest, StoreGuarantees, StoreInspection } from '../../../core/contract/index.js';
import { LockStoreError } from '../../../core/errors/index.js';
import type { Lease } from '../../shared/lease.hold.js';
import { keyHash, readableKey } from '../key-hash.js';
import { readBigint, readNumber, readText, unlessNull } from '../read-value.js';
import type { RunSql, TablePush, SqlPool, SqlResult } from '../sql.connection.js';
import { SqlRunner, type RunnerSettings } from '../sql.runner.js';
import type { Statement } from '../statement.js';
import { SERVER_GUARANTEES } from '../table-setup.js';
import { Batcher } from './batcher.js';
import type {
  Claim,
  ClaimResult,
  Grant,
  KeySnapshot,
  KeyState,
  LockTable,
  Refused,
  Renewals,
  Swap,
  Ticket,
} from './lock.table.js';
import { holderOf, inspectShared, isSharedRow } from './shared.locks.js';
import { StatementQueue } from './statement-queue.js';
import type { HashedClaim, HashedOwner, TableBatches, TableDialect } from './table.dialect.js';
import { TableStore } from './table.store.js';
import { ServerWaiters, type ServerPace } from './table.waiters.js';

type Values = Readonly<Record<string, unknown>>;
type Release = Pick<Lease, 'key' | 'owner'>;

interface TableSettings extends RunnerSettings {
  /** How many statements the pool can run at once. */
  readonly connections: number;
}

const SWEEP_LIMIT = 500;
const NO_ROW = 'a table of the store lacks the row that is needed to acquire locks: run the schema migration again';
// After this delay, a statement that timed out has either been executed or never will be, because its connection was
// reset.
const LATE_STATEMENT_MS = 100;
// How long the fast claim is skipped after it has failed: about the lifetime of a queue's last tickets.
const FAST_CLAIM_BACKOFF_MS = 2_000;

const NO_TICKET: Refused = { granted: false, ahead: 0, queued: false };

/** A lock table on PostgreSQL or MySQL. Every statement runs in autocommit mode. */
export class ServerTable implements LockTable {
  readonly name: string;
  readonly guarantees: StoreGuarantees;
  readonly description: string;
  readonly #runner: TableRunner;
  readonly #queue: StatementQueue;
  readonly #claims: Batcher<Claim, Grant | false> | undefined;
  readonly #releases: Batcher<Release, boolean> | undefined;
  /**
   * The claims without a reply, by owner. They may still be waiting to be sent, and `abandon()` must not overtake them.
   */
  readonly #pendingClaims = new Map<string, Promise<unknown>>();
  readonly #cleanUps = new Map<string, StatementQueue>();
  /** Bypasses the queue. */
  readonly #send: RunSql = (text, params) => this.#runner.send(text, params);
  /** The time until which `claimUnlessQueues` is skipped, because it would probably fail. */
  #queuesUntil = -Infinity;

  constructor(
    private readonly dialect: TableDialect,
    pool: SqlPool,
    private readonly settings: TableSettings,
  ) {
    this.name = dialect.name;
    this.guarantees = { ...SERVER_GUARANTEES, fifo: true, expiry: 'lease', wakeUp: dialect.wakeUp };
    this.description = `mode table, ${pool.address}`;
    this.#runner = new TableRunner(dialect, pool, settings);
    this.#queue = new StatementQueue(settings.connections, settings.connectTimeout);
    this.#claims = dialect.batches && this.#batchClaims(dialect.batches);
    this.#releases = dialect.batches && this.#batchReleases(dialect.batches);
  }

  open(): Promise<void> {
    return this.#runner.check();
  }

  close(): void {
    this.#runner.close();
  }

  async claim(claim: Claim, ticketLife: number | undefined): Promise<ClaimResult> {
    const { key, owner } = claim;
    const sent = this.#claims?.run(claim) ?? this.#queue.run(() => this.#claimAsNewcomer(claim));
    const grant = await this.#trackClaim(owner, sent);
    if (grant) return grant;
    return ticketLife === undefined ? refused(await this.readState(key, owner)) : NO_TICKET;
  }

  async poll(claim: Claim, ticketLife: number): Promise<ClaimResult> {
    const { key, owner } = claim;
    let seen = await this.readState(key, owner);
    const newTicket = seen.ticket === undefined;
    if (seen.ticket === undefined || seen.ticket < ticketLife / 2) {
      await this.enqueue(key, [{ owner, limit: 1 }], ticketLife);
      // The key may have been released before the ticket was written, in which case nobody was notified.
      seen = await this.readState(key, owner);
    }
    const mayClaim = seen.owner === owner || (seen.owner === undefined && seen.ahead === 0);
    const refusal = { ...refused(seen), newTicket };
    if (!mayClaim) return refusal;
    const { claimInTurn, claimDequeues } = this.dialect.statements;
    const sent = this.#queue.run(() => this.#claim(claimInTurn, claim));
    const grant = await this.#trackClaim(owner, sent);
    if (!grant) return refusal;
    if (!claimDequeues) await this.dequeue(key, [owner]);
    return grant;
  }

  async enqueue(key: string, tickets: readonly Ticket[], life: number): Promise<void> {
    const owners = tickets.map(({ owner }) => owner);
    const stored = tickets.map(({ owner, limit }) => ({ owner, limit: limit === Infinity ? 0 : limit }));
    for (const { text, params } of this.dialect.statements.enqueue(keyHash(key), stored, life)) {
      await this.#runner.markUncertain(
        owners,
        this.#queue.run(() => this.#send(text, params)),
      );
    }
  }

  async dequeue(key: string, owners: readonly string[]): Promise<void> {
    const { text, params } = this.dialect.statements.dequeue(keyHash(key), owners);
    await this.#runner.markUncertain(
      owners,
      this.#queue.run(() => this.#send(text, params)),
    );
  }

  async replace({
    before,
    next: { key, owner: next, label, ttl },
    tokens,
    admitted,
    isUrgent,
  }: Swap): Promise<bigint | undefined> {
    const { claimPastQueue, replace } = this.dialect.statements;
    const values = { id: keyHash(key), key: readableKey(key), label, ttl, tokens };
    const [statement, owners] =
      before === undefined ? [claimPastQueue, { owner: next }] : [replace, { owner: before, next }];
    const written = this.#run(statement, { ...values, ...owners }, isUrgent);
    return this.dialect.readClaim(await this.#runner.markUncertain(admitted, written));
  }

  async snapshot(key: string, isUrgent: boolean): Promise<KeySnapshot> {
    const { rows } = await this.#run(this.dialect.statements.snapshot, { id: keyHash(key) }, isUrgent);
    const [row, ...tickets] = rows;
    const queue = tickets.map((ticket) => ({
      owner: readText(ticket['owner'], 'owner'),
      limit: readNumber(ticket['holder_limit'], 'holder_limit') || Infinity,
      remaining: readNumber(ticket['remaining'], 'remaining'),
    }));
    return { ...readKeyRow(row), queue };
  }

  async readState(key: string, owner: string): Promise<KeyState> {
    const { rows } = await this.#run(this.dialect.statements.readState, { id: keyHash(key), owner });
    const row = rows[0];
    return {
      ...readKeyRow(row),
      ahead: readNumber(row?.['ahead'], 'ahead'),
      ticket: unlessNull(row?.['ticket'], 'ticket', readNumber),
    };
  }

  release(key: string, owner: string): Promise<boolean> {
    return this.#releases?.run({ key, owner }) ?? this.#queue.run(() => this.#release({ key, owner }));
  }

  async forceRelease(key: string): Promise<boolean> {
    return this.dialect.wasLive(await this.#run(this.dialect.statements.forceRelease, { id: keyHash(key) }));
  }

  /** Removes the owner's row and ticket, including those written by statements that are still in flight. */
  async abandon(key: string, owner: string): Promise<void> {
    await this.#pendingClaims.get(owner)?.catch(() => undefined);
    const remove = (): Promise<void> => this.#remove(key, owner);
    await this.#runner.markUncertain([owner], this.#runner.isUncertain(owner) ? this.#cleanUp(key, remove) : remove());
    if (!this.#runner.takeUncertain(owner)) return;
    // This timer keeps the process alive. Otherwise a row that is written late would block the key until its lease
    // expires.
    await sleep(LATE_STATEMENT_MS);
    const { settle } = this.dialect.statements;
    const removed = this.#cleanUp(key, async () => {
      if (settle) await this.#run(settle, { id: keyHash(key), owner });
      await remove();
    });
    await this.#runner.markUncertain([owner], removed);
  }

  /** Renewals bypass the queue: behind a backlog, their leases would expire. */
  renew(leases: readonly Lease[]): Promise<Renewals> {
    return this.dialect.renew(
      this.#send,
      leases.map(({ key, owner, ttl }) => ({ id: keyHash(key), owner, ttl })),
    );
  }

  async inspect(key: string): Promise<StoreInspection | undefined> {
    const { rows } = await this.#run(this.dialect.statements.inspect, { id: keyHash(key) });
    return rows[0] && readInspection(rows[0]);
  }

  async list({ prefix, exclude = '', limit }: ListRequest): Promise<ListedKey[]> {
    const values = { prefix: readableKey(prefix), exclude: readableKey(exclude), limit };
    const { rows } = await this.#run(this.dialect.statements.list, values);
    return rows.flatMap((row) => {
      const found = readInspection(row);
      return found ? { ...found, key: readText(row['key'], 'key') } : [];
    });
  }

  async sweep(): Promise<boolean> {
    let more = false;
    for (const statement of this.dialect.statements.sweep) {
      const { changes } = await this.#run(statement, { limit: SWEEP_LIMIT });
      more ||= changes >= SWEEP_LIMIT;
    }
    return more;
  }

  /**
   * Cleans up after failed calls, one at a time per key. If its row is blocked, they would otherwise occupy every
   * connection.
   */
  async #cleanUp(key: string, work: () => Promise<void>): Promise<void> {
    const queue = this.#cleanUps.get(key) ?? new StatementQueue(1, this.settings.connectTimeout);
    this.#cleanUps.set(key, queue);
    try {
      await queue.run(work);
    } finally {
      if (queue.isIdle && this.#cleanUps.get(key) === queue) this.#cleanUps.delete(key);
    }
  }

  #remove(key: string, owner: string): Promise<void> {
    return this.#runAll(this.dialect.statements.abandon, { id: keyHash(key), owner });
  }

  async #runAll(statements: readonly Statement[], values: Values): Promise<void> {
    for (const statement of statements) await this.#run(statement, values);
  }

  #run(statement: Statement, values: Values, isUrgent = false): Promise<SqlResult> {
    const send = (): Promise<SqlResult> => this.#runner.run(statement, values);
    return isUrgent ? send() : this.#queue.run(send);
  }

  async #trackClaim<T>(owner: string, claim: Promise<T>): Promise<T> {
    const marked = this.#runner.markUncertain([owner], claim);
    this.#pendingClaims.set(owner, marked);
    try {
      return await marked;
    } finally {
      if (this.#pendingClaims.get(owner) === marked) this.#pendingClaims.delete(owner);
    }
  }

  // The methods below send their statements directly: they are called when the queue has a connection for them.

  async #claimAsNewcomer(claim: Claim): Promise<Grant | false> {
    const { claimUnlessQueues, claim: asNewcomer } = this.dialect.statements;
    if (claimUnlessQueues && performance.now() >= this.#queuesUntil) {
      const grant = await this.#claim(claimUnlessQueues, claim);
      if (grant) return grant;
      // Either the key is held, or some key has waiters.
      this.#queuesUntil = performance.now() + FAST_CLAIM_BACKOFF_MS;
    }
    return this.#claim(asNewcomer, claim);
  }

  async #claim(statement: Statement, claim: Claim): Promise<Grant | false> {
    const start = performance.now();
    const fence = this.dialect.readClaim(await this.#runner.run(statement, { ...hashedClaim(claim) }));
    return fence !== undefined && { granted: true, start, fence };
  }

  async #release(release: Release): Promise<boolean> {
    return this.dialect.wasLive(await this.#runner.run(this.dialect.statements.release, hashedOwner(release)));
  }

  #batchClaims(batches: TableBatches): Batcher<Claim, Grant | false> {
    return new Batcher(this.#queue, {
      one: (claim) => this.#claimAsNewcomer(claim),
      many: async (claims) => {
        const start = performance.now();
        const fences = await batches.claim(this.#send, claims.map(hashedClaim));
        return fences.map((fence): Grant | false => fence !== undefined && { granted: true, start, fence });
      },
      isKeyError: (error) => batches.isKeyError(error),
    });
  }

  #batchReleases(batches: TableBatches): Batcher<Release, boolean> {
    return new Batcher(this.#queue, {
      one: (release) => this.#release(release),
      many: (releases) => batches.release(this.#send, releases.map(hashedOwner)),
      isKeyError: (error) => batches.isKeyError(error),
    });
  }
}

function hashedClaim({ key, owner, label, ttl }: Claim): HashedClaim {
  return { id: keyHash(key), key: readableKey(key), owner, label: readableKey(label), ttl };
}

function hashedOwner({ key, owner }: Release): HashedOwner {
  return { id: keyHash(key), owner };
}

function readKeyRow(row: Values | undefined): Omit<KeySnapshot, 'queue'> {
  if (row === undefined) throw new LockStoreError(NO_ROW, { retryable: false });
  return {
    now: readNumber(row['now'], 'now'),
    owner: unlessNull(row['owner'], 'owner', readText),
    label: unlessNull(row['label'], 'label', readText) ?? '',
    remaining: unlessNull(row['remaining'], 'remaining', readNumber) ?? 0,
  };
}

function refused(state: KeyState): Refused {
  return { granted: false, holder: holderOf(state), ahead: state.ahead };
}

function readInspection({ now, owner, label, age, remaining, waiters, fence }: Values): StoreInspection | undefined {
  const row = {
    owner: readText(owner, 'owner'),
    label: readText(label, 'label'),
    remaining: readNumber(remaining, 'remaining'),
  };
  const others = readNumber(waiters, 'waiters');
  if (isSharedRow(row)) return inspectShared({ ...row, now: readNumber(now, 'now') }, others);
  return {
    ...row,
    age: readNumber(age, 'age'),
    waiters: others,
    // Not every dialect stores the token in the row.
    fence: fence === undefined ? undefined : unlessNull(fence, 'fence', readBigint),
  };
}

/** Creates the store for mode `table` on PostgreSQL or MySQL. */
export function serverTableStore(
  dialect: TableDialect,
  pool: SqlPool,
  settings: TableSettings & ServerPace,
  push?: TablePush,
): TableStore {
  const { pollInterval, fastPollInterval } = settings;
  const ticketLife = Math.max(1_000, 4 * pollInterval, 10 * fastPollInterval);
  return new TableStore(new ServerTable(dialect, pool, settings), new ServerWaiters(pool, settings, push), ticketLife);
}

/** Runs the statements of a lock table, and tracks failed statements that the server may still execute. */
class TableRunner extends SqlRunner<TableDialect> {
  /** Owners with a statement of unknown outcome, each with the time until which it may still be executed. */
  readonly #uncertain = new Map<string, number>();

  /** Creates the tables if `createTable` is set, and verifies that they are usable. */
  async check(): Promise<void> {
    this.checkOpen();
    const { setup } = this.dialect;
    try {
      await setup.find(this.pool);
      if (this.settings.createTable) await this.#createTables();
      await setup.probe((text, params) => this.once(text, params));
      this.dialect.onOpen?.();
    } catch (error) {
      throw this.dialect.toLockError(error, this.pool.address);
    }
    await this.run(this.dialect.statements.readState, { id: keyHash(''), owner: '' });
  }

  async #createTables(): Promise<void> {
    for (const text of this.dialect.setup.schema) await this.send(text, [], (error) => this.dialect.isConflict(error));
  }

  protected override async mayRepeat(error: unknown): Promise<boolean> {
    if (this.dialect.isConflict(error)) return true;
    if (!this.settings.createTable || !this.dialect.isMissingTable(error)) return false;
    await this.#createTables();
    return true;
  }

  /** Remembers the owners if `work` fails, because the server may still execute it. */
  markUncertain<T>(owners: readonly string[], work: Promise<T>): Promise<T> {
    return work.catch((error: unknown) => {
      this.#pruneUncertain();
      for (const owner of owners) this.#uncertain.set(owner, performance.now() + 60_000);
      throw error;
    });
  }

  isUncertain(owner: string): boolean {
    return this.#uncertain.has(owner);
  }

  takeUncertain(owner: string): boolean {
    return this.#uncertain.delete(owner);
  }

  #pruneUncertain(): void {
    const now = performance.now();
    for (const [owner, until] of this.#uncertain) {
      if (until > now) return;
      this.#uncertain.delete(owner);
    }
  }
}

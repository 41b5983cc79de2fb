import type { ListedKey, ListRequest, StoreGuarantees, StoreInspection } from '../../../core/contract/index.js';
import { readableKey } from '../../../core/keys/listed-key.js';
import { keyHash } from '../../../sql-access/key-hash.js';
import { notUnderstood, readBigint, readNumber, readText, unlessNull } from '../../../sql-access/results.js';
import type { LockTables } from '../../../sql-access/table-names.js';
import { unlessAborted } from '../../../utils/cancellation.js';
import { Batcher } from '../../common/batcher.js';
import { BlockedKeys } from '../../common/blocked-keys.js';
import type { LeaseRequest } from '../../common/lease-hold.js';
import { Lifecycle } from '../../common/lifecycle.js';
import { trackingUnsent } from '../../common/store-errors.js';
import { droppedError, type Priority, type Turn } from '../pool/connection-slots.js';
import type { SqlDatabase } from '../sql-database.js';
import { SqlRunner } from '../sql-runner.js';
import { parameters, type RunSql, type Statement } from '../statement.js';
import { hasLockBacklog, SWEEP_LIMIT } from '../sweeper.js';
import type { TextCodec } from '../text-codec.js';
import { holderOf, inspectShared, storedLimit } from './holder-list.js';
import type { HashedAcquisition, HashedOwner, LockDialect } from './lock-dialect.js';
import type {
  Acquisition,
  AttemptResult,
  Grant,
  HolderUpdate,
  Joiner,
  KeyRow,
  KeySnapshot,
  KeyState,
  LockTable,
  Refused,
  Renewals,
  Ticket,
} from './lock-table.js';

type Values = Readonly<Record<string, unknown>>;
type Release = Pick<LeaseRequest, 'key' | 'owner'>;

interface FirstAttempt {
  readonly key: string;
  readonly acquisition: Acquisition;
  readonly onSend: () => void;
}

/** Built when the store opens, because the schema is not known earlier. */
interface Opened {
  readonly dialect: LockDialect;
  readonly acquisitions: Batcher<FirstAttempt, Grant | false, RunSql>;
  readonly releases: Batcher<Release, boolean, RunSql>;
}

export interface ServerTableOptions extends Pick<StoreGuarantees, 'wakeUp'> {
  /** @param names the quoted, qualified names of the tables */
  dialectOf(names: LockTables): LockDialect;
}

const BEFORE_FIRST_ID = Buffer.alloc(0);
const LAST_ID = Buffer.alloc(32, 0xff);
// How long `acquireUnlessQueues` is skipped after a refusal: about the lifetime of a ticket.
const FAST_PATH_PAUSE_MS = 2_000;

const NO_TICKET: Refused = { granted: false, ahead: 0, queued: false };

/** A lock table on PostgreSQL or MySQL. */
export class ServerTable implements LockTable {
  readonly name: string;
  readonly guarantees: StoreGuarantees;
  onWarning: ((warning: string) => void) | undefined;
  readonly #lifecycle: Lifecycle<Opened>;
  readonly #runner: SqlRunner;
  readonly #blocked = new BlockedKeys();
  /** The ticket removals in flight, by owner. */
  readonly #dequeues = new Map<string, Promise<void>>();
  #queuesUntil = -Infinity;
  #sweptUpTo = BEFORE_FIRST_ID;

  constructor(
    private readonly database: SqlDatabase,
    private readonly options: ServerTableOptions,
  ) {
    this.name = database.name;
    this.guarantees = {
      ownership: true,
      fencing: 'global',
      // A promoted replica lacks the writes that were not yet replicated.
      survivesFailover: false,
      fifo: true,
      reach: 'network',
      expiry: 'lease',
      wakeUp: options.wakeUp,
    };
    this.#lifecycle = new Lifecycle({
      name: database.name,
      open: ({ signal }) => unlessAborted(this.#open(), signal),
      dispose: () => this.#runner.close(),
    });
    this.#runner = new SqlRunner(database, 'locks', this.#lifecycle.signal, (warning) => this.onWarning?.(warning));
  }

  get description(): string {
    return this.#runner.description;
  }

  get warnings(): readonly string[] {
    return this.#runner.warnings;
  }

  open(): Promise<void> {
    return this.#lifecycle.open();
  }

  close(): Promise<void> {
    return this.#lifecycle.close();
  }

  async acquire(acquisition: Acquisition, ticketLife: number | undefined): Promise<AttemptResult> {
    const grant = await trackingUnsent((onSend) =>
      this.#opened.acquisitions.run({ key: acquisition.key, acquisition, onSend }),
    );
    if (grant) return grant;
    return ticketLife === undefined ? refused(await this.#readState(acquisition)) : NO_TICKET;
  }

  async poll(acquisition: Acquisition, ticketLife: number): Promise<AttemptResult> {
    const { key, owner } = acquisition;
    let seen = await this.#readState(acquisition);
    const newTicket = seen.ticket === undefined;
    if (seen.ticket === undefined || seen.ticket < ticketLife / 2) {
      await this.enqueue(key, [{ owner, limit: 1 }], ticketLife, 'call', acquisition.signal);
      // A release that found no live ticket has notified nobody.
      if ((seen.ticket ?? 0) <= 0) seen = await this.#readState(acquisition);
    }
    const mayAcquire = seen.owner === owner || (seen.owner === undefined && seen.ahead === 0);
    const refusal = { ...refused(seen), newTicket };
    if (!mayAcquire) return refusal;
    const { acquireInTurn, acquireDequeues } = this.#dialect.statements;
    const grant = await this.#writeRow(
      key,
      'call',
      (run) => this.#acquire(run, acquireInTurn, acquisition),
      acquisition.signal,
    );
    if (!grant) return refusal;
    // The lease is running, so this must not wait behind a backlog.
    if (!acquireDequeues) await this.dequeue(key, [owner], 'release');
    return grant;
  }

  async enqueue(
    key: string,
    tickets: readonly Ticket[],
    life: number,
    priority: Priority,
    signal?: AbortSignal,
  ): Promise<void> {
    const stored = tickets.map(({ owner, limit }) => ({ owner, limit: storedLimit(limit) }));
    await this.#runner.use({ priority, signal }, async (run) => {
      for (const { text, params } of this.#dialect.statements.enqueue(keyHash(key), stored, life))
        await run(text, params);
    });
  }

  async dequeue(key: string, owners: readonly string[], priority: Priority): Promise<void> {
    const { text, params } = this.#dialect.statements.dequeue(keyHash(key), owners);
    await this.#runner.use({ priority }, (run) => run(text, params));
  }

  async transfer(before: string, next: Acquisition): Promise<bigint | undefined> {
    const { transfer } = this.#dialect.statements;
    const params = parameters(transfer, { ...hashedAcquisition(next, this.#codec), before });
    return this.#dialect.readFence(await this.#writeRow(next.key, 'release', (run) => run(transfer.text, params)));
  }

  async join(key: string, joiners: readonly Joiner[]): Promise<Grant | undefined> {
    const codec = this.#codec;
    const join = {
      id: keyHash(key),
      key: codec.encode(readableKey(key)),
      label: codec.encode(readableKey(joiners[0]?.label ?? '')),
      joiners: joiners.map((joiner) => ({
        ...joiner,
        limit: storedLimit(joiner.limit),
        // MySQL cannot parse half of a surrogate pair.
        label: codec.encodeJson(JSON.stringify(joiner.label.toWellFormed())),
      })),
    };
    // Other waiters leave room for the joiners, so this must not wait behind a backlog.
    const grant = await this.#writeRow(key, 'release', async (run): Promise<Grant | undefined> => {
      const start = performance.now();
      const fence = await this.#dialect.holders.join(run, join);
      return fence === undefined ? undefined : { granted: true, start, fence };
    });
    const served = joiners.filter(({ hasTicket }) => hasTicket).map(({ owner }) => owner);
    if (grant && served.length > 0 && !this.#dialect.statements.acquireDequeues) this.#dequeueInBackground(key, served);
    return grant;
  }

  async update(key: string, updates: readonly HolderUpdate[], priority: Priority): Promise<ReadonlySet<string>> {
    const send: RunSql = (text, params) => this.#writeRow(key, priority, (run) => run(text, params));
    const holders = await this.#dialect.holders.update(send, keyHash(key), updates);
    // A ticket that outlives its owner's release would block other callers.
    for (const { owner, ttl } of updates) if (ttl === undefined) await this.#dequeues.get(owner);
    return new Set(holders);
  }

  async snapshot(key: string, priority: Priority, isWanted: () => boolean): Promise<KeySnapshot> {
    const { snapshot } = this.#dialect.statements;
    const { rows } = await this.#runner.use({ priority }, (run) => {
      if (!isWanted()) throw droppedError();
      return run(snapshot.text, parameters(snapshot, { id: keyHash(key) }));
    });
    const [row, ...tickets] = rows;
    const queue = tickets.map((ticket) => ({
      owner: readText(ticket['owner'], 'owner'),
      limit: readNumber(ticket['holder_limit'], 'holder_limit') || Infinity,
      remaining: readNumber(ticket['remaining'], 'remaining'),
    }));
    return { ...readKeyRow(row, this.#codec), queue };
  }

  async release(key: string, owner: string): Promise<boolean> {
    return this.#opened.releases.run({ key, owner });
  }

  async forceRelease(key: string): Promise<boolean> {
    const { forceRelease } = this.#dialect.statements;
    return this.#dialect.wasLive(await this.#runner.run({ priority: 'release' }, forceRelease, { id: keyHash(key) }));
  }

  async abandon(key: string, owner: string): Promise<void> {
    // A statement that has timed out could otherwise rewrite the removed row or ticket.
    await this.database.pool.terminated();
    await this.#runner.use(this.#turnFor(key, 'cleanup'), (run) =>
      this.#dialect.abandon(run, hashedOwner({ key, owner })),
    );
  }

  async renew(leases: readonly LeaseRequest[]): Promise<Renewals> {
    const hashed = leases.map(({ key, owner, ttl }) => ({ key, id: keyHash(key), owner, ttl }));
    const send: RunSql = (text, params) => this.#runner.use({ priority: 'renewal' }, (run) => run(text, params));
    const renewals = new Map(await this.#dialect.renew(send, hashed));
    const renewWaiting = this.#dialect.renewWaiting?.bind(this.#dialect);
    if (renewWaiting === undefined) return renewals;
    // Stops at the first failure, so that locked rows cost the batch only one connection and one timeout.
    for (const lease of hashed) {
      if (renewals.get(lease.owner) !== 'unknown' || this.#blocked.has(lease.key)) continue;
      try {
        if (await this.#writeRow(lease.key, 'renewal', (run) => renewWaiting(run, lease)))
          renewals.set(lease.owner, 'renewed');
        else renewals.delete(lease.owner);
      } catch (error) {
        if (leases.length === 1) throw error;
        break;
      }
    }
    return renewals;
  }

  async inspect(key: string): Promise<StoreInspection | undefined> {
    const { rows } = await this.#runner.run({ priority: 'call' }, this.#dialect.statements.inspect, {
      id: keyHash(key),
    });
    return rows[0] && readInspection(rows[0], this.#codec);
  }

  async list({ prefix, exclude = '', limit }: ListRequest): Promise<ListedKey[]> {
    const codec = this.#codec;
    const values = { prefix: codec.encode(readableKey(prefix)), exclude: codec.encode(readableKey(exclude)), limit };
    const { rows } = await this.#runner.run({ priority: 'call' }, this.#dialect.statements.list, values);
    return rows.flatMap((row) => {
      const found = readInspection(row, codec);
      return found ? { ...found, key: codec.decode(readText(row['key'], 'key')) } : [];
    });
  }

  async sweep(): Promise<boolean> {
    const { sweepRange, sweepLocks, sweepTickets } = this.#dialect.statements;
    const run = (statement: Statement, values: Values) => this.#runner.run({ priority: 'cleanup' }, statement, values);
    const after = this.#sweptUpTo;
    const [end] = (await run(sweepRange, { after, offset: SWEEP_LIMIT - 1 })).rows;
    const last = end && Buffer.from(readText(end['last_id'], 'last_id'), 'hex');
    this.#sweptUpTo = last ?? BEFORE_FIRST_ID;
    const locks = await run(sweepLocks, { after, last: last ?? LAST_ID, limit: SWEEP_LIMIT });
    const tickets = await run(sweepTickets, { limit: SWEEP_LIMIT });
    return hasLockBacklog(locks.changes, tickets.changes);
  }

  /** Stays readable while the store closes, so that statements in flight can finish. */
  get #opened(): Opened {
    return this.#lifecycle.current ?? this.#lifecycle.get();
  }

  get #dialect(): LockDialect {
    return this.#opened.dialect;
  }

  get #codec(): TextCodec {
    return this.#runner.codec;
  }

  async #open(): Promise<Opened> {
    const dialect = this.options.dialectOf(await this.#runner.setUp());
    await this.#runner.use({ priority: 'call' }, (run) => probeStatements(run, dialect));
    return { dialect, acquisitions: this.#acquireBatcher(dialect), releases: this.#releaseBatcher(dialect) };
  }

  /** A holder's ticket blocks nobody, so the grant need not wait. If this fails, the ticket expires. */
  #dequeueInBackground(key: string, owners: readonly string[]): void {
    const forget = (): void => owners.forEach((owner) => this.#dequeues.delete(owner));
    const dequeued = this.dequeue(key, owners, 'release').then(forget, forget);
    for (const owner of owners) this.#dequeues.set(owner, dequeued);
  }

  /** Runs a statement that may wait for the row of a key. */
  #writeRow<T>(key: string, priority: Priority, write: (run: RunSql) => Promise<T>, signal?: AbortSignal): Promise<T> {
    return this.#runner.use(this.#turnFor(key, priority, signal), (run) => this.#blocked.track(key, write(run)));
  }

  #turnFor(key: string, priority: Priority, signal?: AbortSignal): Turn {
    return { priority: this.#blocked.has(key) ? 'blocked' : priority, signal };
  }

  async #readState(acquisition: Acquisition): Promise<KeyState> {
    const { rows } = await this.#runner.run(
      { priority: 'call', signal: acquisition.signal },
      this.#dialect.statements.readState,
      hashedOwner(acquisition),
    );
    const row = rows[0];
    return {
      ...readKeyRow(row, this.#codec),
      ahead: readNumber(row?.['ahead'], 'ahead'),
      ticket: unlessNull(row?.['ticket'], 'ticket', readNumber),
    };
  }

  async #acquireAsNewcomer(run: RunSql, acquisition: Acquisition): Promise<Grant | false> {
    const { acquireUnlessQueues, acquire: asNewcomer } = this.#dialect.statements;
    if (acquireUnlessQueues && performance.now() >= this.#queuesUntil) {
      const grant = await this.#acquire(run, acquireUnlessQueues, acquisition);
      if (grant) return grant;
      // Either the key is held, or some key has waiters.
      this.#queuesUntil = performance.now() + FAST_PATH_PAUSE_MS;
    }
    return this.#acquire(run, asNewcomer, acquisition);
  }

  async #acquire(run: RunSql, statement: Statement, acquisition: Acquisition): Promise<Grant | false> {
    const start = performance.now();
    const fence = this.#dialect.readFence(
      await run(statement.text, parameters(statement, { ...hashedAcquisition(acquisition, this.#codec) })),
    );
    return fence !== undefined && { granted: true, start, fence };
  }

  #acquireBatcher({ batches }: LockDialect): Batcher<FirstAttempt, Grant | false, RunSql> {
    const send = (first: FirstAttempt): Acquisition => {
      first.onSend();
      return first.acquisition;
    };
    return new Batcher(this.#blocked, {
      use: (work, alone) =>
        this.#runner.use(
          alone ? this.#turnFor(alone.key, 'call', alone.acquisition.signal) : { priority: 'call' },
          work,
        ),
      signalOf: ({ acquisition }) => acquisition.signal,
      one: (run, first) => this.#acquireAsNewcomer(run, send(first)),
      many: batches && {
        send: async (run, firsts) => {
          const start = performance.now();
          const acquisitions = firsts.map((first) => hashedAcquisition(send(first), this.#codec));
          const fences = await batches.acquire(run, acquisitions);
          return fences.map((fence): Grant | false => fence !== undefined && { granted: true, start, fence });
        },
        isKeyError: (error) => batches.isKeyError(error),
      },
    });
  }

  #releaseBatcher({ batches }: LockDialect): Batcher<Release, boolean, RunSql> {
    return new Batcher(this.#blocked, {
      use: (work, alone) =>
        this.#runner.use(alone ? this.#turnFor(alone.key, 'release') : { priority: 'release' }, work),
      one: async (run, row) => {
        const { release } = this.#dialect.statements;
        return this.#dialect.wasLive(await run(release.text, parameters(release, hashedOwner(row))));
      },
      many: batches && {
        send: (run, rows) => batches.release(run, rows.map(hashedOwner)),
        isKeyError: (error) => batches.isKeyError(error),
      },
    });
  }
}

/**
 * Sends statements that match nothing, so that a server which forbids them fails the start-up. A later failure would
 * cost the holders their locks.
 */
async function probeStatements(run: RunSql, dialect: LockDialect): Promise<void> {
  const { readState, sweepLocks, sweepTickets } = dialect.statements;
  // No key has these ids. With only one, MariaDB finds no row and returns before it applies `sql_safe_updates`.
  const leases = [Buffer.alloc(32), LAST_ID].map((id) => ({ key: '', id, owner: '', ttl: 0 }));
  const nothing = { after: BEFORE_FIRST_ID, last: LAST_ID, limit: 0 };
  await run(readState.text, parameters(readState, { id: LAST_ID, owner: '' }));
  await dialect.renew(run, leases);
  for (const sweep of [sweepLocks, sweepTickets]) await run(sweep.text, parameters(sweep, nothing));
}

function hashedAcquisition({ key, owner, label, ttl }: Acquisition, codec: TextCodec): HashedAcquisition {
  return { id: keyHash(key), key: codec.encode(readableKey(key)), owner, label: codec.encode(readableKey(label)), ttl };
}

function hashedOwner({ key, owner }: Release): HashedOwner {
  return { id: keyHash(key), owner };
}

function readKeyRow(row: Values | undefined, codec: TextCodec): KeyRow {
  if (row === undefined) throw notUnderstood(row, 'row');
  return {
    now: readNumber(row['now'], 'now'),
    owner: unlessNull(row['owner'], 'owner', readText),
    label: codec.decode(unlessNull(row['label'], 'label', readText) ?? ''),
    holders: unlessNull(row['holders'], 'holders', readText),
    remaining: unlessNull(row['remaining'], 'remaining', readNumber) ?? 0,
  };
}

function refused(state: KeyState): Refused {
  return { granted: false, holder: holderOf(state), ahead: state.ahead };
}

function readInspection(row: Values, codec: TextCodec): StoreInspection | undefined {
  const { age, fence } = row;
  const waiters = readNumber(row['waiters'], 'waiters');
  const state = readKeyRow(row, codec);
  if (state.holders !== undefined) return inspectShared(state, waiters);
  return {
    owner: state.owner,
    label: state.label,
    age: readNumber(age, 'age'),
    remaining: state.remaining,
    waiters,
    // Not every dialect stores the token in the row.
    fence: fence === undefined ? undefined : unlessNull(fence, 'fence', readBigint),
  };
}

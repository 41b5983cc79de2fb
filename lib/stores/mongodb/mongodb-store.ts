import type { Document } from 'mongodb';
import { types } from 'node:util';
import {
  duplicable,
  leaseDeadline,
  systemClock,
  type AcquireRequest,
  type AcquireResult,
  type ListedKey,
  type ListRequest,
  type LockStore,
  type RenewOutcome,
  type RenewRequest,
  type RetryListener,
  type StoreGuarantees,
  type StoreHold,
  type StoreInspection,
  type TransferRequest,
} from '../../core/contract/index.js';
import { jitter } from '../../utils/backoff.js';
import { LeaseHold, renewLeases, type LeaseRequest } from '../common/lease-hold.js';
import { LeaseBatches } from './lease-batches.js';
import {
  IS_LIVE,
  isHeldBy,
  LeaseCollection,
  literal,
  MAX_RENEWALS,
  NO_LEASE,
  NOW,
  type Acquisition,
} from './lease-collection.js';
import { DEFAULT_TTL_MS, readMongodbOptions, type MongodbOptions, type MongodbSettings } from './mongodb-options.js';

const DEFAULT_COLLECTION = 'distributed_lock';

/**
 * Creates a store that keeps locks in MongoDB, standalone or as a replica set. It uses the driver of Mongoose if that
 * is installed, and otherwise the package `mongodb`.
 *
 * A lock is a lease in the key's document. Writes go to the primary, and wait for a majority or, on a standalone
 * server, for the journal. Times are those of the server. Only exclusive locks are supported.
 *
 * Waiters poll every 10 to 250 ms, and so does an idle leader candidate. One poll a second is a write. A free key is
 * reserved for the process that has waited longest. However, a waiter that stalls for one to two seconds loses its
 * position, so the store does not promise `fifo`, and one that crashes can block a free key for as long.
 *
 * From 8 concurrent acquisitions or releases on, up to 128 share one write and one read.
 *
 * A fencing token is the larger of the key's last token plus one and the server's time in microseconds. The last token
 * is deleted with its document, so tokens decrease if the clock goes back by more than ten minutes.
 *
 * After an error of the server, a retry needs two writes, of which the first cancels the failed attempt. Through
 * `mongos`, each can go to a router that has lost its shard, so calls can fail although other routers work.
 *
 * The user needs the role `readWrite`. The command-line tool needs only `read` to list and inspect locks. The start-up
 * waits for up to `startupTimeout` while a primary is being elected or the database is being dropped.
 *
 * @example
 * ```ts
 * LockModule.forRoot({ store: mongodbStore({ url: process.env.MONGODB_URI }) })
 * ```
 * @throws LockOptionsError if an option is missing, unknown or out of range
 * @experimental It has not been run on Atlas, and can change in any release.
 */
export function mongodbStore(options: MongodbOptions): LockStore {
  const settings = readMongodbOptions(options, 'mongodbStore', DEFAULT_COLLECTION);
  return duplicable(() => new MongodbStore(settings));
}

/** Creates a store for the command line, where creating a missing collection would hide a typo. */
export function existingMongodbStore(options: MongodbOptions): LockStore {
  const settings = readMongodbOptions(options, 'mongodbStore', DEFAULT_COLLECTION);
  return new MongodbStore({ ...settings, createCollection: false });
}

/** The document of a key that has been granted at least once, as it is read. */
interface LockDocument {
  readonly key: string;
  readonly owner: string;
  readonly label: string;
  /** The token of the last grant. */
  readonly fence: number;
  readonly acquiredAt: Date;
  /** A date, unless the key is free or a later release holds it. */
  readonly expiresAt?: unknown;
  /** The waiting processes, oldest first. An entry expires at `until`, unless its process polls again. */
  readonly waiters: readonly { readonly owner: string; readonly until: Date }[];
  /** The server's time of the command. It is not stored. */
  readonly now: Date;
  /** Whether the key is held. It is not stored. */
  readonly isLive: boolean;
}

const PROJECTION = {
  ...{ key: 1, owner: 1, label: 1, fence: 1, acquiredAt: 1, expiresAt: 1, waiters: 1 },
  ...{ now: NOW, isLive: IS_LIVE },
};

const POLL_MS = { min: 10, max: 250 };

/**
 * The expiry of a waiter's entry: in one to two seconds, which is how long a crashed waiter can keep a free key from
 * the others. It is a whole second, so that most polls leave the document unchanged and are not replicated.
 */
const WAITER_EXPIRY = { $add: [{ $subtract: [NOW, { $millisecond: NOW }] }, 2_000] };

/** The last token plus one, or the time in microseconds, which keeps tokens growing after a document is deleted. */
const NEXT_FENCE = { $max: [{ $add: ['$fence', 1] }, { $multiply: [{ $toLong: NOW }, 1_000] }] };

class MongodbStore implements LockStore {
  readonly name = 'mongodb';
  readonly defaultTtl = DEFAULT_TTL_MS;
  readonly modes = ['exclusive'] as const;
  readonly guarantees: StoreGuarantees = {
    ownership: true,
    fencing: 'per-key',
    // A new primary has every grant, but judges its expiry by another clock.
    survivesFailover: false,
    // A waiter whose poll is late loses its position.
    fifo: false,
    reach: 'network',
    expiry: 'lease',
    wakeUp: 'poll',
  };
  readonly description: string;
  readonly #leases: LeaseCollection<LockDocument>;
  readonly #batches: LeaseBatches<LockDocument>;

  constructor(settings: MongodbSettings) {
    this.description = settings.description;
    this.#leases = new LeaseCollection(settings, {
      kind: 'lock',
      projection: PROJECTION,
      probe: (request) => acquisitionOf({ ...request, label: '', wait: true }),
    });
    this.#batches = new LeaseBatches(this.#leases);
  }

  open(onRetry?: RetryListener): Promise<void> {
    return this.#leases.open(onRetry);
  }

  async acquire(request: AcquireRequest): Promise<AcquireResult> {
    const { acquired, found, start } = await this.#batches.acquire(acquisitionOf(request), request.signal);
    if (acquired) return { acquired, hold: this.#holdOf(request, found, start) };
    const holder = inspectionOf(found);
    const position = found.waiters.findIndex(({ owner }) => owner === request.owner);
    return { acquired, holder, retryIn: pollDelay(holder?.age ?? 0, position) };
  }

  renew(requests: readonly RenewRequest[]): Promise<RenewOutcome[]> {
    return renewLeases(requests, MAX_RENEWALS, async (leases) => {
      const start = systemClock.now();
      return { start, reply: await this.#leases.renew(leases) };
    });
  }

  release(key: string, owner: string): Promise<boolean> {
    return this.#batches.release(key, owner);
  }

  async abandon(key: string, owner: string): Promise<void> {
    await this.#leases.cancel(key, owner);
    await this.#leases.updateAll([
      { key, condition: isHeldBy(owner), fields: NO_LEASE },
      { key, condition: isWaiting(owner), fields: { waiters: waitersExcept(owner) } },
    ]);
  }

  async transfer(request: TransferRequest): Promise<StoreHold | undefined> {
    const { key, from, owner, label, ttl } = request;
    const { acquired, found, start } = await this.#leases.acquire({
      key,
      owner,
      ttl,
      grants: [[isHeldBy(from), newHolder(label)]],
      // If the key had no document, the one that the upsert creates must be swept.
      otherwise: { sweepAt: { $ifNull: ['$sweepAt', NOW] } },
    });
    return acquired ? this.#holdOf(request, found, start) : undefined;
  }

  async inspect(key: string): Promise<StoreInspection | undefined> {
    const found = await this.#leases.find(key);
    return found && inspectionOf(found);
  }

  async list({ prefix, exclude, limit }: ListRequest): Promise<ListedKey[]> {
    // Records, which may share the collection, have no token.
    const conditions = [{ $gt: ['$fence', 0] }, startsWith(prefix)];
    if (exclude !== undefined) conditions.push({ $not: startsWith(exclude) });
    const held = await this.#leases.findAll(conditions, limit);
    return held.map((found) => ({ key: found.key, ...inspectionOf(found) }));
  }

  forceRelease(key: string, owner?: string): Promise<boolean> {
    return this.#leases.update({ key, condition: owner === undefined ? IS_LIVE : isHeldBy(owner), fields: NO_LEASE });
  }

  close(): Promise<void> {
    return this.#leases.close();
  }

  #holdOf({ key, owner, ttl }: LeaseRequest, { fence }: LockDocument, start: number): StoreHold {
    return new LeaseHold(key, owner, BigInt(fence), leaseDeadline(start, ttl), this);
  }
}

/**
 * Grants a free key unless another process has waited longer. With polling alone, a busy process would take the key
 * again straight after its release, and the others would starve.
 */
function acquisitionOf(request: LeaseRequest & Pick<AcquireRequest, 'label' | 'wait'>): Acquisition {
  const { key, owner, label, ttl, wait } = request;
  const isFirst = { $eq: [{ $ifNull: [{ $first: '$waiters.owner' }, literal(owner)] }, literal(owner)] };
  const entry = { owner: literal(owner), until: WAITER_EXPIRY };
  const refreshed = {
    $map: { input: '$waiters', in: { $cond: [{ $eq: ['$$this.owner', literal(owner)] }, entry, '$$this'] } },
  };
  const appended = { $concatArrays: ['$waiters', [entry]] };
  return {
    key,
    owner,
    ttl,
    before: { waiters: { $filter: { input: { $ifNull: ['$waiters', []] }, cond: { $gt: ['$$this.until', NOW] } } } },
    grants: [
      // A retry after a lost reply keeps its token.
      [isHeldBy(owner), {}],
      [{ $and: [{ $not: IS_LIVE }, isFirst] }, { ...newHolder(label), waiters: waitersExcept(owner) }],
    ],
    otherwise: wait ? { waiters: { $cond: [isWaiting(owner), refreshed, appended] } } : {},
  };
}

function newHolder(label: string): Document {
  return { label: literal(label), fence: NEXT_FENCE, acquiredAt: NOW };
}

function isWaiting(owner: string): Document {
  return { $in: [literal(owner), { $ifNull: ['$waiters.owner', []] }] };
}

function waitersExcept(owner: string): Document {
  return { $filter: { input: '$waiters', cond: { $ne: ['$$this.owner', literal(owner)] } } };
}

/** `$regex` would refuse a prefix that contains NUL. */
function startsWith(prefix: string): Document {
  return { $eq: [{ $indexOfBytes: ['$key', literal(prefix)] }, 0] };
}

function inspectionOf(found: LockDocument): StoreInspection | undefined {
  const { owner, label, fence, acquiredAt, expiresAt, waiters, now, isLive } = found;
  if (!isLive) return undefined;
  if (!types.isDate(expiresAt)) return {};
  return {
    owner,
    label,
    fence: BigInt(fence),
    age: now.getTime() - acquiredAt.getTime(),
    remaining: expiresAt.getTime() - now.getTime(),
    waiters: waiters.filter(({ until }) => until > now).length,
  };
}

/**
 * Returns the delay in ms until a waiter polls again. A key that has been held for long is unlikely to be released
 * within the next few milliseconds, and a waiter far back in the queue is not next.
 */
function pollDelay(age: number, position: number): number {
  return jitter(Math.min(Math.max(POLL_MS.min * (position + 1), age / 10), POLL_MS.max));
}

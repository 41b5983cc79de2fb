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
 * Creates a store that keeps exclusive locks in MongoDB.
 *
 * Waiters poll every 10 to 250 ms, and so does an idle leader candidate. One poll a second is a write. A free key is
 * reserved for the longest waiter, which loses its position if it stalls for one to two seconds, so the store does not
 * promise `fifo`. A crashed waiter can block a free key for as long.
 *
 * Through `mongos`, a retry can reach a router that has lost its shard, so calls can fail although other routers work.
 * The command-line tool needs only the role `read` to list and inspect locks.
 *
 * @throws LockOptionsError if an option is missing, unknown or out of range
 * @experimental It has not been run on Atlas, and can change in any release.
 */
export function mongodbStore(options: MongodbOptions): LockStore {
  const settings = readMongodbOptions(options, 'mongodbStore', DEFAULT_COLLECTION);
  return duplicable(() => new MongodbStore(settings));
}

/** For the command line, where creating a missing collection would hide a typo. */
export function existingMongodbStore(options: MongodbOptions): LockStore {
  const settings = readMongodbOptions(options, 'mongodbStore', DEFAULT_COLLECTION);
  return new MongodbStore({ ...settings, createCollection: false });
}

interface LockDocument {
  readonly key: string;
  readonly owner: string;
  readonly label: string;
  readonly fence: number;
  readonly acquiredAt: Date;
  /** A date, unless the key is free or a later release holds it. */
  readonly expiresAt?: unknown;
  /** Oldest first. An entry expires at `until`, unless its process polls again. */
  readonly waiters: readonly { readonly owner: string; readonly until: Date }[];
  /** Computed by {@link PROJECTION}, as is `isLive`. */
  readonly now: Date;
  readonly isLive: boolean;
}

const PROJECTION = {
  ...{ key: 1, owner: 1, label: 1, fence: 1, acquiredAt: 1, expiresAt: 1, waiters: 1 },
  ...{ now: NOW, isLive: IS_LIVE },
};

const POLL_MS = { min: 10, max: 250 };

/**
 * A waiter's entry expires in one to two seconds, on a whole second, so that most polls leave the document unchanged
 * and are not replicated.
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
      // A document that the upsert creates must be swept.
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
 * Grants a free key unless another process has waited longer. Otherwise a busy process would retake the key straight
 * after its release, and starve the others.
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

/** An old lock is unlikely to be released very soon, and a waiter far back in the queue is not next. */
function pollDelay(age: number, position: number): number {
  return jitter(Math.min(Math.max(POLL_MS.min * (position + 1), age / 10), POLL_MS.max));
}

import {
  duplicable,
  systemClock,
  type RecordState,
  type RecordStore,
  type RetryListener,
} from '../../core/contract/index.js';
import { sleep } from '../../utils/clock.js';
import { inChunks } from '../../utils/in-chunks.js';
import type { LeaseRequest } from '../common/lease-hold.js';
import { acquired, recordState, type LiveRecord } from '../common/records.js';
import {
  IS_LIVE,
  isHeldBy,
  LeaseCollection,
  leaseOf,
  literal,
  MAX_RENEWALS,
  NO_LEASE,
  type Acquisition,
} from './lease-collection.js';
import { DEFAULT_TTL_MS, readMongodbOptions, type MongodbOptions, type MongodbSettings } from './mongodb-options.js';

const DEFAULT_COLLECTION = 'idempotency_record';

/**
 * Creates a store for idempotency records in MongoDB. A record is deleted about ten minutes after it has expired. A
 * process that waits for a call in flight polls.
 *
 * @throws LockOptionsError if an option is missing, unknown or out of range
 * @experimental It has not been run on Atlas, and can change in any release.
 */
export function mongodbRecords(options: MongodbOptions): RecordStore {
  const settings = readMongodbOptions(options, 'mongodbRecords', DEFAULT_COLLECTION);
  return duplicable(() => new MongodbRecords(settings));
}

/** For the command line, where creating a missing collection would hide a typo. */
export function existingMongodbRecords(options: MongodbOptions): RecordStore {
  const settings = readMongodbOptions(options, 'mongodbRecords', DEFAULT_COLLECTION);
  return new MongodbRecords({ ...settings, createCollection: false });
}

/** A record has an `owner` while its call is in flight, and a `response` afterwards. */
interface RecordDocument {
  readonly owner: string | null;
  readonly fingerprint: string;
  /** JSON, because BSON does not keep every value and property name. */
  readonly response: string | null;
  /** The last owner that has replaced the expired lease of another, and so reports a possible duplicate. */
  readonly takenOverBy?: string;
}

interface RenewalBatch {
  readonly leases: LeaseRequest[];
  readonly outcomes: Promise<boolean[]>;
}

const BATCH_WINDOW_MS = 20;

const hasType = (field: string, type: string): object => ({ $eq: [{ $type: field }, type] });
/** Matches only the form that this release writes. */
const IS_COMPLETED = {
  $and: [IS_LIVE, hasType('$expiresAt', 'date'), hasType('$owner', 'null'), hasType('$response', 'string')],
};

class MongodbRecords implements RecordStore {
  readonly name = 'mongodb';
  readonly defaultTtl = DEFAULT_TTL_MS;
  readonly description: string;
  readonly #leases: LeaseCollection<RecordDocument>;
  #nextBatch: RenewalBatch | undefined;

  constructor(settings: MongodbSettings) {
    this.description = settings.description;
    this.#leases = new LeaseCollection(settings, {
      kind: 'record',
      projection: { owner: 1, fingerprint: 1, response: 1, takenOverBy: 1 },
      probe: (request) => acquisitionOf(request, ''),
    });
  }

  open(onRetry?: RetryListener): Promise<void> {
    return this.#leases.open(onRetry);
  }

  async acquire(
    key: string,
    owner: string,
    fingerprint: string,
    lockTtl: number,
    signal?: AbortSignal,
  ): Promise<RecordState> {
    const acquisition = acquisitionOf({ key, owner, ttl: lockTtl }, fingerprint);
    const { acquired: isGranted, found } = await this.#leases.acquire(acquisition, signal);
    return isGranted
      ? acquired(found.takenOverBy === owner)
      : recordState(found.owner, found.fingerprint, found.response);
  }

  complete(key: string, owner: string, response: unknown, ttl: number): Promise<boolean> {
    const fields = { ...leaseOf(ttl), owner: null, response: literal(JSON.stringify(response)) };
    return this.#leases.update({ key, condition: isHeldBy(owner), fields });
  }

  async release(key: string, owner: string): Promise<boolean> {
    await this.#leases.cancel(key, owner);
    return this.#leases.update({ key, condition: isHeldBy(owner), fields: NO_LEASE });
  }

  /** Batched, because a command for each of thousands of calls would let their leases expire. */
  async extend(key: string, owner: string, lockTtl: number): Promise<boolean> {
    const { leases, outcomes } = (this.#nextBatch ??= this.#startBatch());
    const index = leases.push({ key, owner, ttl: lockTtl }) - 1;
    return (await outcomes)[index] === true;
  }

  async inspect(key: string): Promise<LiveRecord | undefined> {
    const found = await this.#leases.find(key);
    return found && recordState(found.owner, found.fingerprint, found.response);
  }

  /** Leaves the empty document to the TTL index, because it lists the cancelled acquisitions. */
  forget(key: string): Promise<boolean> {
    const fields = { ...leaseOf(0), ...NO_LEASE, response: null };
    return this.#leases.update({ key, condition: IS_COMPLETED, fields });
  }

  close(): Promise<void> {
    return this.#leases.close();
  }

  #startBatch(): RenewalBatch {
    const leases: LeaseRequest[] = [];
    const outcomes = sleep(systemClock, BATCH_WINDOW_MS).then(() => {
      this.#nextBatch = undefined;
      return inChunks(leases, MAX_RENEWALS, (chunk) => this.#leases.renew(chunk));
    });
    return { leases, outcomes };
  }
}

function acquisitionOf(request: LeaseRequest, fingerprint: string): Acquisition {
  const owner = literal(request.owner);
  const isAvailable = { $or: [{ $not: IS_LIVE }, isHeldBy(request.owner)] };
  const isTakeover = { $and: [{ $not: IS_LIVE }, hasType('$owner', 'string'), { $ne: ['$owner', owner] }] };
  const fields = { fingerprint: literal(fingerprint), response: null };
  // The reply has only the updated document, so a takeover must leave a mark in it.
  return {
    ...request,
    grants: [
      [isTakeover, { ...fields, takenOverBy: owner }],
      [isAvailable, fields],
    ],
  };
}

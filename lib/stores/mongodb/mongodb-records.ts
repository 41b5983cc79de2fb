import { duplicable, type RecordState, type RecordStore } from '../../core/contract/index.js';
import type { LeaseRequest } from '../common/lease-hold.js';
import { recordState } from '../common/records.js';
import {
  IS_LIVE,
  isHeldBy,
  LeaseCollection,
  leaseOf,
  literal,
  NO_LEASE,
  type Acquisition,
} from './lease-collection.js';
import { readMongodbOptions, type MongodbOptions, type MongodbSettings } from './mongodb-options.js';

/**
 * Creates a store for idempotency records in MongoDB 5.0 or later. Each record is one document, which a TTL index
 * deletes about ten minutes after it has expired. A process that waits for a call in flight polls.
 *
 * @throws LockOptionsError if an option is missing, unknown or out of range
 * @experimental It has not been run on Atlas, and can change in any release.
 */
export function mongodbRecords(options: MongodbOptions): RecordStore {
  const settings = readMongodbOptions(options, 'mongodbRecords', 'idempotency_record');
  return duplicable(() => new MongodbRecords(settings));
}

/** A record, as it is read. It has an `owner` while its call is in flight, and a `response` afterwards. */
interface RecordDocument {
  readonly owner: string | null;
  readonly fingerprint: string;
  /** JSON, because BSON does not keep every value and property name. */
  readonly response: string;
}

class MongodbRecords implements RecordStore {
  readonly name = 'mongodb';
  readonly #leases: LeaseCollection<RecordDocument>;

  constructor(settings: MongodbSettings) {
    this.#leases = new LeaseCollection(settings, {
      kind: 'record',
      projection: { owner: 1, fingerprint: 1, response: 1 },
      probe: (request) => acquisitionOf(request, ''),
    });
  }

  open(): Promise<void> {
    return this.#leases.open();
  }

  async acquire(
    key: string,
    owner: string,
    fingerprint: string,
    lockTtl: number,
    signal?: AbortSignal,
  ): Promise<RecordState> {
    const acquisition = acquisitionOf({ key, owner, ttl: lockTtl }, fingerprint);
    const { acquired, found } = await this.#leases.acquire(acquisition, signal);
    return acquired ? { state: 'acquired' } : recordState(found.owner, found.fingerprint, found.response);
  }

  complete(key: string, owner: string, response: unknown, ttl: number): Promise<boolean> {
    const fields = { ...leaseOf(ttl), owner: null, response: literal(JSON.stringify(response)) };
    return this.#leases.update({ key, condition: isHeldBy(owner), fields });
  }

  async release(key: string, owner: string): Promise<boolean> {
    await this.#leases.cancel(key, owner);
    return this.#leases.update({ key, condition: isHeldBy(owner), fields: NO_LEASE });
  }

  extend(key: string, owner: string, lockTtl: number): Promise<boolean> {
    return this.#leases.update({ key, condition: isHeldBy(owner), fields: leaseOf(lockTtl) });
  }

  close(): Promise<void> {
    return this.#leases.close();
  }
}

function acquisitionOf(request: LeaseRequest, fingerprint: string): Acquisition {
  const isAvailable = { $or: [{ $not: IS_LIVE }, isHeldBy(request.owner)] };
  return { ...request, grants: [[isAvailable, { fingerprint: literal(fingerprint), response: null }]] };
}

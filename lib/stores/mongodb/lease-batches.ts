import type { Document } from 'mongodb';
import { Throttle } from '../../utils/throttle.js';
import { Batcher } from '../common/batcher.js';
import { BlockedKeys } from '../common/blocked-keys.js';
import { trackingUnsent } from '../common/store-errors.js';
import {
  isHeldBy,
  NO_LEASE,
  type Acquisition,
  type Decision,
  type LeaseCollection,
  type Release,
} from './lease-collection.js';
import { hasWriteErrors } from './mongodb-errors.js';

/** A batch takes two round trips. Fewer calls finish sooner alone, on the pool's connections. */
const MIN_BATCH_SIZE = 8;
/** With a batch of acquisitions on every connection, a renewal would wait behind thousands of writes. */
const MAX_BATCHES_IN_FLIGHT = 4;

interface Attempt {
  readonly key: string;
  readonly acquisition: Acquisition;
  readonly signal: AbortSignal;
  readonly onSend: () => void;
}

/** Batches concurrent acquisitions and releases of locks. */
export class LeaseBatches<T extends Document> {
  readonly #acquisitions: Batcher<Attempt, Decision<T>, void>;
  readonly #releases: Batcher<Release, boolean, void>;
  readonly #inFlight = new Throttle(MAX_BATCHES_IN_FLIGHT);

  constructor(private readonly leases: LeaseCollection<T>) {
    const blocked = new BlockedKeys();
    // A call without a result is sent alone.
    this.#acquisitions = new Batcher(blocked, {
      use: (work, alone) => leases.throttled('acquisitions', alone?.signal, work),
      signalOf: ({ signal }) => signal,
      one: (_, { acquisition, onSend }) => leases.acquireNow(acquisition, onSend),
      many: {
        send: async (_, attempts) =>
          attempts.length < MIN_BATCH_SIZE ? [] : this.#inFlight.run(undefined, () => this.#acquireAll(attempts)),
      },
    });
    this.#releases = new Batcher(blocked, {
      use: (work) => leases.throttled('updates', undefined, work),
      one: (_, { key, owner }) => leases.updateNow({ key, condition: isHeldBy(owner), fields: NO_LEASE }),
      many: {
        send: async (_, all) => (all.length < MIN_BATCH_SIZE ? [] : leases.releaseAll(all)),
      },
    });
  }

  acquire(acquisition: Acquisition, signal: AbortSignal): Promise<Decision<T>> {
    return trackingUnsent((onSend) => this.#acquisitions.run({ key: acquisition.key, acquisition, signal, onSend }));
  }

  release(key: string, owner: string): Promise<boolean> {
    return this.#releases.run({ key, owner });
  }

  async #acquireAll(attempts: readonly Attempt[]): Promise<(Decision<T> | undefined)[]> {
    const batch = attempts.filter(({ acquisition, signal }) => !signal.aborted && !this.leases.isRetry(acquisition));
    if (batch.length === 0) return [];
    for (const { onSend } of batch) onSend();
    try {
      const decisions = await this.leases.acquireAll(batch.map(({ acquisition }) => acquisition));
      const decisionOf = new Map(batch.map((attempt, index) => [attempt, decisions[index]]));
      return attempts.map((attempt) => decisionOf.get(attempt));
    } catch (error) {
      // Sent alone, only the refused keys fail. The others are granted again, with the same tokens.
      if (hasWriteErrors(error)) return [];
      throw error;
    }
  }
}

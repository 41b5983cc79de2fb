import { EXCLUSIVE } from '../../core/contract/index.js';
import type { Backend } from '../../core/engine/backend/backend.js';
import { ownerToken } from '../../core/engine/backend/owner-token.js';
import { checkAcquired, checkedInspect, checkedTransfer } from '../../core/engine/backend/reply-validation.js';
import { isRetryable, LockShutdownError, LockStoreError, LockUnavailableError } from '../../core/errors/index.js';
import { backoff } from '../../utils/backoff.js';
import { sleep } from '../../utils/clock.js';
import type { JobContext } from '../claims/job-run.js';
import type { Place } from './stored-format.js';

const RETRY_BACKOFF = { initial: 50, max: 1_000 };

export interface Version<T> {
  readonly value: T;
  /** The owner token of its lease, which each write compares and replaces. */
  readonly owner: string;
}

/**
 * Reads the values of one job, and replaces them by compare-and-swap, with retries. A failed write is never abandoned
 * as a lock would be, because that would delete the job's progress.
 */
export class JobStore {
  constructor(
    private readonly context: JobContext,
    private readonly backend: Backend,
    readonly jobKey: string,
    private readonly givesUp: () => boolean,
  ) {}

  read<T>(place: Place<T>): Promise<Version<T> | undefined> {
    return this.persist(() => this.#read(place));
  }

  /** Replaces `from`, or creates the value. Returns `undefined` if another write came first. */
  replace<T>(place: Place<T>, from: Version<T> | undefined, value: T): Promise<Version<T> | undefined> {
    const { store } = this.backend;
    const ttl = place.ttl(value, this.context.wallClock());
    const sent = new Set<string>();
    const write = async (current: string | undefined): Promise<Version<T> | undefined> => {
      const lease = { key: place.key, owner: ownerToken(), label: place.encode(value), ttl };
      sent.add(lease.owner);
      const { signal } = new AbortController();
      const request = { ...lease, signal, mode: EXCLUSIVE, wait: false, onStatus: () => undefined };
      const isWritten =
        current === undefined
          ? checkAcquired(store, request, await store.acquire(request)).acquired
          : (await checkedTransfer(store, { ...lease, from: current })) !== undefined;
      return isWritten ? { value, owner: lease.owner } : undefined;
    };
    return this.persist(async () => {
      const first = sent.size === 0 ? await write(from?.owner) : undefined;
      if (first !== undefined) return first;
      // A refusal can follow a success, if the client has sent the request twice. A write that has arrived is repeated,
      // because only a reply shows that replicas have it.
      const owner = (await this.#read(place))?.owner;
      if (owner !== from?.owner && !sent.has(owner ?? '')) return undefined;
      const repeated = await write(owner);
      if (repeated === undefined) throw new Error('it refused to replace a value that had not changed');
      return repeated;
    });
  }

  async delete<T>({ key }: Place<T>, { owner }: Version<T>): Promise<void> {
    await this.persist(() => this.backend.store.forceRelease(key, owner));
  }

  /** Retries a request until it succeeds, its failure is permanent, or `givesUp()` holds. */
  async persist<T>(request: () => Promise<T>): Promise<T> {
    const { backend, jobKey: key } = this;
    const { engine } = this.context.runtime;
    for (let failures = 0; !engine.shutdown.isClosed; failures += 1) {
      try {
        if (!backend.isOpen) await backend.open();
        return await request();
      } catch (cause) {
        const retryable = isRetryable(cause);
        if (!retryable || this.givesUp()) {
          const message = `Could not reach the progress of the job "${key}": ${backend.failure(cause)}`;
          throw new LockUnavailableError(message, { key, cause, retryable });
        }
        if (failures > 0) backend.warnOfRetries(key, cause);
      }
      await sleep(engine.clock, backoff(failures, RETRY_BACKOFF));
    }
    throw new LockShutdownError(key);
  }

  async #read<T>(place: Place<T>): Promise<Version<T> | undefined> {
    const found = await checkedInspect(this.backend.store, place.key);
    if (found === undefined) return undefined;
    const value = place.decode(found.label);
    if (value !== undefined && found.owner !== undefined) return { value, owner: found.owner };
    throw new LockStoreError('it has a format that this release does not know. Deploy the release that wrote it', {
      retryable: false,
    });
  }
}

import { EXCLUSIVE } from '../../core/contract/index.js';
import type { Backend } from '../../core/engine/backend/backend.js';
import { ownerToken } from '../../core/engine/backend/owner-token.js';
import { checkAcquired, checkedInspect, checkedTransfer } from '../../core/engine/backend/reply-validation.js';
import { isRetryable, LockShutdownError, LockStoreError, LockUnavailableError } from '../../core/errors/index.js';
import { backoff } from '../../utils/backoff.js';
import { sleep } from '../../utils/clock.js';
import type { JobContext } from '../claims/job-run.js';
import { cursorKey, decodeCursor, encodeCursor, type Cursor } from './cursor.js';

const RETRY_BACKOFF = { initial: 50, max: 1_000 };

/** How long a cursor outlasts its next tick, after which its job counts as removed. */
const RETENTION_MS = 365 * 24 * 3_600_000;

/** A cursor as it was read or written. */
export interface CursorVersion {
  readonly cursor: Cursor;
  /** The owner token of its lease, which each write compares and replaces. */
  readonly owner: string;
}

/**
 * Reads the cursor of one job with `inspect()`, and replaces it with `transfer()`, so every write is a
 * compare-and-swap. A request that fails is repeated, and a cursor is never abandoned as a lock would be, because that
 * would delete the job's progress.
 */
export class StoredCursor {
  readonly #key: string;

  /** @param givesUp returns whether to stop repeating a request */
  constructor(
    private readonly context: JobContext,
    private readonly backend: Backend,
    private readonly jobKey: string,
    private readonly givesUp: () => boolean,
  ) {
    this.#key = cursorKey(jobKey);
  }

  read(): Promise<CursorVersion | undefined> {
    return this.persist(() => this.#read());
  }

  /**
   * @param from the version to replace, or `undefined` to create the cursor
   * @returns the new version, or `undefined` if another has replaced `from`
   */
  replace(from: CursorVersion | undefined, cursor: Cursor): Promise<CursorVersion | undefined> {
    const { store } = this.backend;
    const now = this.context.wallClock();
    const ttl = Math.ceil(Math.max(0, (cursor.next ?? now) - now)) + RETENTION_MS;
    const sent = new Set<string>();
    const write = async (current: string | undefined): Promise<CursorVersion | undefined> => {
      const lease = { key: this.#key, owner: ownerToken(), label: encodeCursor(cursor), ttl };
      sent.add(lease.owner);
      const { signal } = new AbortController();
      const request = { ...lease, signal, mode: EXCLUSIVE, wait: false, onStatus: () => undefined };
      const isWritten =
        current === undefined
          ? checkAcquired(store, request, await store.acquire(request)).acquired
          : (await checkedTransfer(store, { ...lease, from: current })) !== undefined;
      return isWritten ? { cursor, owner: lease.owner } : undefined;
    };
    return this.persist(async () => {
      const first = sent.size === 0 ? await write(from?.owner) : undefined;
      if (first !== undefined) return first;
      // Even a refusal can follow a success, if the client has sent the request twice. A write that has arrived is
      // repeated too, because only a reply shows that replicas have it.
      const owner = (await this.#read())?.owner;
      if (owner !== from?.owner && !sent.has(owner ?? '')) return undefined;
      const repeated = await write(owner);
      if (repeated === undefined) throw new Error('it refused to replace a cursor that had not changed');
      return repeated;
    });
  }

  /**
   * Repeats a request until it succeeds.
   *
   * @throws LockUnavailableError if the failure is permanent, or the caller gives up; LockShutdownError once the store
   *   is closed
   */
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

  async #read(): Promise<CursorVersion | undefined> {
    const found = await checkedInspect(this.backend.store, this.#key);
    if (found === undefined) return undefined;
    const cursor = decodeCursor(found.label);
    if (cursor !== undefined && found.owner !== undefined) return { cursor, owner: found.owner };
    throw new LockStoreError('it has a format that this release does not know. Deploy the release that wrote it', {
      retryable: false,
    });
  }
}

import { isUtf8 } from 'node:buffer';
import type { RecordStore } from '../../core/contract/index.js';
import type { NamedStore } from '../../core/engine/backend/named-store.js';
import { checkBoolean, checkRecordState } from '../../core/engine/backend/reply-validation.js';
import { detailOf, IdempotencyConflictError, isRetryable, LockUnavailableError } from '../../core/errors/index.js';
import { optionError } from '../../core/options/index.js';
import { chunksOf } from '../../utils/in-chunks.js';
import { show } from '../../utils/show.js';
import { candidatesFor, type Selection } from './record-candidates.js';
import type { RecordCodec } from './record-codec.js';

/** More concurrent reads would delay the calls of the application. */
const MAX_READS = 16;

/** Selects a record for `IdempotencyService.inspect()` and `forget()`. */
export interface IdempotencyRecordOptions {
  /**
   * The operation as events name it, such as `refund:*`, `POST /orders` or `run()`, but with the value of each
   * `<this.…>` placeholder. Default: any operation that has a record for the key.
   */
  readonly operation?: string | undefined;
  /** The scope of a `header()` key: a caller's ID, or `'global'`. `operation` must then be its route. */
  readonly scope?: string | number | undefined;
  /** The name of the record store, if the module has several. @default 'default' */
  readonly store?: string | undefined;
}

/** The record of an idempotent call. */
export interface IdempotencyRecord {
  /** The key, as events show it. */
  readonly key: string;
  /** The operation, in the form of {@link IdempotencyRecordOptions.operation}. */
  readonly operation: string;
  readonly state: 'running' | 'completed';
  /**
   * What a completed call has stored.
   * - `result`: what it returned, after `serialize`.
   * - `response`: an HTTP response, whose body is a string unless it is binary, or an `HttpException`.
   * - `notReplayable`: nothing, because its outcome could not be stored.
   * - `unreadable`: content that this process cannot decode or decrypt.
   */
  readonly outcome?:
    | { readonly kind: 'result'; readonly result: unknown }
    | { readonly kind: 'response'; readonly status: number; readonly body: unknown }
    | { readonly kind: 'notReplayable' | 'unreadable'; readonly reason: string };
}

interface RecordContext {
  readonly codec: RecordCodec;
  readonly operations: { readonly names: readonly string[] };
  recordKeyOf(operation: string | undefined, key: string): string;
  start(): Promise<void>;
}

type Records = Required<Pick<RecordStore, 'inspect' | 'forget'>>;

/** A record under one spelling of its key. */
interface Copy {
  readonly key: string;
  readonly operation: string;
  readonly recordKey: string;
  readonly stored: NonNullable<Awaited<ReturnType<Records['inspect']>>>;
}

interface FoundRecord {
  readonly record: IdempotencyRecord;
  readonly copies: readonly Copy[];
}

const canLookUp = (store: RecordStore): store is RecordStore & Records =>
  typeof store.inspect === 'function' && typeof store.forget === 'function';

const textOrBytes = (body: string | Buffer | undefined): unknown =>
  typeof body === 'object' && isUtf8(body) ? Buffer.from(body).toString() : body;

/** Finds and deletes records by the key that a user knows, for `IdempotencyService` and the command line. */
export class RecordLookup {
  readonly #records: Records;

  constructor(
    private readonly context: RecordContext,
    private readonly backend: NamedStore<RecordStore>,
    private readonly callSite: string,
  ) {
    const { name, store } = backend;
    if (!canLookUp(store))
      throw optionError(
        callSite,
        `the record store "${name}" (${store.name}) cannot read or delete a record. ` +
          'Implement the methods inspect() and forget() of RecordStore',
      );
    this.#records = store;
  }

  async find(key: string, selection: Selection): Promise<FoundRecord | undefined> {
    const { context, callSite } = this;
    const places = candidatesFor(key, selection, context.operations.names, callSite).flatMap(
      ({ operation, name, keys }) =>
        keys.map((each) => ({ key: each, operation, recordKey: context.recordKeyOf(name, each) })),
    );
    const copies = await this.#request(key, () => this.#read(places));
    const operations = [...new Set(copies.map(({ operation }) => operation))];
    if (operations.length > 1)
      throw optionError(
        callSite,
        `several operations have a record for "${key}": ${operations.map(show).join(', ')}. Pass one as operation`,
      );
    const shown = copies.find(({ stored }) => stored.state === 'in-flight') ?? copies[0];
    return shown && { record: this.#describe(shown), copies };
  }

  /** Returns whether any copy still existed. */
  async forget({ record: { key, state }, copies }: FoundRecord): Promise<boolean> {
    if (state === 'running') throw new IdempotencyConflictError(key, 0);
    let hasDeleted = false;
    // The canonical copy goes last, so that a call that arrives meanwhile is replayed as before.
    for (const { recordKey } of copies.toReversed()) {
      if (await this.#request(key, () => this.#forget(recordKey))) {
        hasDeleted = true;
        continue;
      }
      const kept = await this.#request(key, () => this.#inspect(recordKey));
      if (kept?.state === 'in-flight') throw new IdempotencyConflictError(key, 0);
      if (kept !== undefined)
        throw optionError(
          this.callSite,
          `the record of "${key}" was kept, because it has just been replaced, or a later release has written it`,
        );
    }
    return hasDeleted;
  }

  async #inspect(recordKey: string): ReturnType<Records['inspect']> {
    return checkRecordState(this.backend.store, 'inspect()', await this.#records.inspect(recordKey));
  }

  async #forget(recordKey: string): Promise<boolean> {
    return checkBoolean(this.backend.store, 'forget()', await this.#records.forget(recordKey));
  }

  async #read(places: readonly Omit<Copy, 'stored'>[]): Promise<Copy[]> {
    if (!this.backend.isOpen) {
      await this.context.start();
      // With lazyConnect, the start leaves it closed.
      await this.backend.open();
    }
    const copies: Copy[] = [];
    for (const chunk of chunksOf(places, MAX_READS)) {
      const reads = chunk.map(async (place) => {
        const stored = await this.#inspect(place.recordKey);
        return stored ? [{ ...place, stored }] : [];
      });
      copies.push(...(await Promise.all(reads)).flat());
    }
    return copies;
  }

  async #request<T>(key: string, send: () => Promise<T>): Promise<T> {
    try {
      return await send();
    } catch (cause) {
      const detail = `${this.callSite}: the record store (${this.backend.store.name}) failed: ${detailOf(cause)}`;
      throw new LockUnavailableError(detail, { key, cause, retryable: isRetryable(cause) });
    }
  }

  #describe({ key, operation, recordKey, stored }: Copy): IdempotencyRecord {
    if (stored.state === 'in-flight') return { key, operation, state: 'running' };
    return { key, operation, state: 'completed', outcome: this.#decode(stored.response, recordKey) };
  }

  /** Copies only the public fields: an outcome also has digests of its request. */
  #decode(content: unknown, recordKey: string): NonNullable<IdempotencyRecord['outcome']> {
    try {
      const outcome = this.context.codec.decode(content, recordKey);
      switch (outcome.kind) {
        case 'result':
          return { kind: 'result', result: outcome.data };
        case 'response':
          return { kind: 'response', status: outcome.status, body: textOrBytes(outcome.body) };
        case 'exception':
          return { kind: 'response', status: outcome.status, body: outcome.response };
        case 'not-replayable':
          return { kind: 'notReplayable', reason: outcome.reason };
      }
    } catch (error) {
      return { kind: 'unreadable', reason: detailOf(error) };
    }
  }
}

import type { LoggerService } from '@nestjs/common';
import { IdempotencyMismatchError } from '../../core/errors/index.js';
import { checkSize } from '../../core/result-codec.js';
import { section } from '../../utils/pages.js';
import { sizeOf } from '../../utils/plain-data.js';
import { differenceOf, NO_CALLER } from '../identity/origin.js';
import type { IdempotentCall } from './idempotent-call.js';
import { notReplayable, type StoredOutcome } from './outcome.js';
import type { RecordCodec, SealedOutcome } from './record-codec.js';

export interface RecordContext {
  readonly codec: RecordCodec;
  readonly maxSize: number;
  readonly logger: LoggerService;
  readonly warnThrottled: (kind: string, line: () => string) => void;
}

type RecordContent = StoredOutcome & { readonly origin?: unknown; readonly equivalent?: unknown };

/**
 * The decoded HTTP responses, by the store reply that all waiting repeats share. Results are not shared, because a
 * caller may modify them.
 */
const responses = new WeakMap<object, RecordContent>();

/** Encodes the record of one call, and decides whether the call may receive that of another. */
export class CallRecord {
  readonly subject: string;

  /** @param key the key in the store */
  constructor(
    private readonly key: string,
    private readonly call: IdempotentCall,
    private readonly context: RecordContext,
  ) {
    this.subject = `${call.callSite}, key "${call.key}"`;
  }

  /** Falls back to a record without an outcome, because the callback must not run again. */
  encode(outcome: StoredOutcome): SealedOutcome {
    const { logger, maxSize } = this.context;
    if (outcome.kind === 'not-replayable') {
      logger.warn(
        `${this.subject}: repeated calls will fail, because the outcome cannot be replayed: ${outcome.reason}`,
      );
      return this.seal(outcome);
    }
    try {
      // `toStored()` has measured a result.
      if (outcome.kind === 'response') checkSize(Buffer.byteLength(outcome.body ?? ''), maxSize);
      if (outcome.kind === 'exception') checkSize(sizeOf(outcome.response), maxSize);
      return this.seal(outcome);
    } catch (error) {
      return this.encode(notReplayable((error as Error).message));
    }
  }

  seal(outcome: StoredOutcome): SealedOutcome {
    const { origin = {}, equivalent } = this.call;
    const content: RecordContent = {
      ...outcome,
      ...(Object.keys(origin).length > 0 && { origin }),
      ...(equivalent && { equivalent }),
    };
    return this.context.codec.seal(content, this.key);
  }

  /** Whether a record with this fingerprint may be that of an equal call. Only its content can confirm that. */
  mayAccept(fingerprint: string): boolean {
    return this.call.equivalent !== undefined || this.#accepts(fingerprint);
  }

  outcomeFor(reply: {
    readonly fingerprint: string;
    readonly response: unknown;
    readonly key?: string;
  }): StoredOutcome {
    const { key, callSite, origin = {} } = this.call;
    const { fingerprint, response } = reply;
    const content = responses.get(reply) ?? this.#decode(response, reply.key);
    if (content.kind === 'response') responses.set(reply, content);
    if (!this.#accepts(fingerprint, content.equivalent)) throw new IdempotencyMismatchError(key);
    const difference = differenceOf(origin, content.origin);
    // A direct call cannot replay an HTTP response, so it gets the more precise IdempotencyNotReplayableError.
    if (difference === undefined || (origin === NO_CALLER && content.kind === 'response')) return content;
    this.context.warnThrottled(
      `${callSite} ${difference}`,
      () =>
        `${this.subject}: a request was refused with status 422, because its ${difference} is not that of the first one. ` +
        `If it should have been replayed, see ${section('Who receives a replay', 'guides/idempotency.md')}.`,
    );
    throw new IdempotencyMismatchError(key, difference);
  }

  /** Returns the outcome of the call that took over, unless it served another request. */
  outcomeOfWinner(response: unknown): StoredOutcome | undefined {
    const content = this.#decode(response);
    return differenceOf(this.call.origin ?? {}, content.origin) === undefined ? content : undefined;
  }

  #accepts(fingerprint: string, equivalent: unknown = fingerprint): boolean {
    const { call } = this;
    if (call.ignoresFingerprint || fingerprint === call.fingerprint) return true;
    // A decorated method keeps the records that it wrote before a deploy gave it a fingerprint.
    return equivalent === call.equivalent || (equivalent === '' && call.operation !== undefined);
  }

  /** An unreadable record still shows that the callback has run. */
  #decode(content: unknown, key = this.key): RecordContent {
    try {
      return this.context.codec.decode(content, key);
    } catch (error) {
      const reason = `its record cannot be read: ${(error as Error).message}`;
      this.context.logger.warn(`${this.subject}: a repeated call has failed, because ${reason}`);
      return notReplayable(reason);
    }
  }
}

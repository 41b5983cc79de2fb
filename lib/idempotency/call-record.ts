import type { Logger } from '@nestjs/common';
import { IdempotencyMismatchError } from '../core/errors/index.js';
import { section } from '../utils/pages.js';
import { sizeOf } from '../utils/plain-data.js';
import { printable } from '../utils/printable.js';
import type { IdempotentCall } from './idempotency-runtime.js';
import { differenceOf } from './origin.js';
import { notReplayable, type NotReplayable, type StoredOutcome } from './outcome.js';
import type { RecordCodec } from './record-codec.js';

/** What the records of one module have in common. */
export interface RecordContext {
  readonly codec: RecordCodec;
  readonly maxSize: number;
  readonly logger: Logger;
  readonly warnThrottled: (kind: string, line: () => string) => void;
}

/** An outcome, and what is known of the call that had it. */
type RecordContent = StoredOutcome & { readonly origin?: unknown; readonly equivalent?: unknown };

/** Encodes the record of one call, and decides whether the call may receive that of another. */
export class CallRecord {
  /** The call site and the key, for the log. */
  readonly subject: string;

  /** @param key the key in the store */
  constructor(
    private readonly key: string,
    private readonly call: IdempotentCall,
    private readonly context: RecordContext,
  ) {
    this.subject = printable(`${call.callSite}, key "${call.key}"`);
  }

  /** Falls back to a record without an outcome, because the callback must not run again. */
  encode(outcome: StoredOutcome): string {
    const { logger, maxSize } = this.context;
    if (outcome.kind === 'not-replayable') {
      const reason = printable(outcome.reason);
      logger.warn(`${this.subject}: repeated calls will fail, because the outcome cannot be replayed: ${reason}`);
      return this.seal(outcome);
    }
    try {
      const size = sizeOfOutcome(outcome);
      if (size > maxSize) throw new Error(`it has ${size} bytes, but maxSize is ${maxSize}`);
      return this.seal(outcome);
    } catch (error) {
      return this.encode(notReplayable((error as Error).message));
    }
  }

  /** Like {@link encode}, without checks or warnings. */
  seal(outcome: StoredOutcome): string {
    const { origin = {}, equivalent } = this.call;
    const parts = Object.entries(origin).filter(([, digest]) => digest);
    const content: RecordContent = {
      ...outcome,
      ...(parts.length > 0 && { origin: Object.fromEntries(parts) }),
      ...(equivalent && { equivalent }),
    };
    return this.context.codec.encode(content, this.key);
  }

  /** @throws IdempotencyMismatchError if the record is that of another request */
  outcomeFor({ fingerprint, response }: { readonly fingerprint: string; readonly response: unknown }): StoredOutcome {
    const { key, callSite, equivalent, origin = {} } = this.call;
    const content = this.#decode(response);
    const isEquivalent = equivalent !== undefined && equivalent === (content.equivalent ?? fingerprint);
    if (fingerprint !== this.call.fingerprint && !isEquivalent) throw new IdempotencyMismatchError(key);
    const difference = differenceOf(origin, content.origin);
    if (difference === undefined) return content;
    this.context.warnThrottled(
      `${callSite} ${difference}`,
      () =>
        `${this.subject}: a request was refused with status 422, because its ${difference} is not that of the first one. ` +
        `If it should have been replayed, see ${section('Who receives a replay', 'guides/idempotency.md')}.`,
    );
    throw new IdempotencyMismatchError(key, difference);
  }

  /** Returns the outcome of a call that has taken the key over from this one, unless it served another request. */
  outcomeOfWinner(response: string): StoredOutcome | undefined {
    const content = this.#decode(response);
    return differenceOf(this.call.origin ?? {}, content.origin) === undefined ? content : undefined;
  }

  /** An unreadable record, such as one whose encryption key was removed, still shows that the callback has run. */
  #decode(content: unknown): RecordContent {
    try {
      return this.context.codec.decode(content, this.key);
    } catch (error) {
      const reason = `its record cannot be read: ${(error as Error).message}`;
      this.context.logger.warn(`${this.subject}: a repeated call has failed, because ${printable(reason)}`);
      return notReplayable(reason);
    }
  }
}

function sizeOfOutcome(outcome: Exclude<StoredOutcome, NotReplayable>): number {
  if (outcome.kind === 'response') return Buffer.byteLength(outcome.body ?? '');
  return sizeOf(outcome.kind === 'result' ? outcome.data : outcome.response);
}

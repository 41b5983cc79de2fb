import type { Logger } from '@nestjs/common';
import { sizeOf } from '../utils/plain-data.js';
import { printable } from '../utils/printable.js';
import type { IdempotentCall } from './idempotency-runtime.js';
import { notReplayable, type NotReplayable, type StoredOutcome } from './outcome.js';
import type { RecordCodec } from './record-codec.js';

/** Encodes and decodes the record of one call. */
export class CallRecord {
  /** The call site and the key, for the log. */
  readonly subject: string;

  /** @param key the key in the store */
  constructor(
    readonly key: string,
    call: Pick<IdempotentCall, 'callSite' | 'key'>,
    private readonly codec: RecordCodec,
    private readonly maxSize: number,
    private readonly logger: Logger,
  ) {
    this.subject = printable(`${call.callSite}, key "${call.key}"`);
  }

  /** Falls back to a record without an outcome, because the callback must not run again. */
  encode(outcome: StoredOutcome): string {
    if (outcome.kind === 'not-replayable') {
      const reason = printable(outcome.reason);
      this.logger.warn(`${this.subject}: repeated calls will fail, because the outcome cannot be replayed: ${reason}`);
      return this.seal(outcome);
    }
    try {
      const size = sizeOfOutcome(outcome);
      if (size > this.maxSize) throw new Error(`it has ${size} bytes, but maxSize is ${this.maxSize}`);
      return this.seal(outcome);
    } catch (error) {
      return this.encode(notReplayable((error as Error).message));
    }
  }

  /** Like {@link encode}, without checks or warnings. */
  seal(outcome: StoredOutcome): string {
    return this.codec.encode(outcome, this.key);
  }

  /** An unreadable record, such as one whose encryption key was removed, still shows that the callback has run. */
  decode(content: unknown): StoredOutcome {
    try {
      return this.codec.decode(content, this.key);
    } catch (error) {
      const reason = `its record cannot be read: ${(error as Error).message}`;
      this.logger.warn(`${this.subject}: a repeated call has failed, because ${printable(reason)}`);
      return notReplayable(reason);
    }
  }
}

function sizeOfOutcome(outcome: Exclude<StoredOutcome, NotReplayable>): number {
  if (outcome.kind === 'response') return Buffer.byteLength(outcome.body ?? '');
  return sizeOf(outcome.kind === 'result' ? outcome.data : outcome.response);
}

import type { LoggerService } from '@nestjs/common';
import { isThenable } from '../../utils/thenable.js';
import type { IdempotencyOutcome } from '../idempotency-options.js';
import type { CallRecord } from './call-record.js';
import { notReplayable, type Execution, type StoredOutcome } from './outcome.js';
import type { SealedOutcome } from './record-codec.js';
import type { RecordLease } from './record-lease.js';

const REFUSED = notReplayable('the record store did not accept its outcome, which may be too large');

/** Writes a record. Resolves to the outcome of another call if that took over the key and was recorded first. */
type WriteRecord = () => Promise<StoredOutcome | undefined>;

/** The right to run the callback for a key, until its record is written or `release()` is called. Never rejects. */
export interface Acquisition {
  readonly kind: 'acquired';
  /** Also reports the outcome of the call. */
  execute(): Promise<Execution>;
  /** Applies `storeIf`. */
  shouldRecord(outcome: IdempotencyOutcome, byDefault: boolean): boolean;
  /** Encodes an outcome at once, so that it may be modified before the write. */
  prepare(outcome: StoredOutcome): WriteRecord;
  release(): Promise<void>;
}

interface AcquisitionParts {
  readonly record: CallRecord;
  readonly lease: RecordLease;
  readonly retain: number;
  readonly storeIf: ((outcome: IdempotencyOutcome) => unknown) | undefined;
  readonly logger: LoggerService;
  readonly execute: () => Promise<Execution>;
  readonly beforeWrite: () => void;
}

export function acquisitionOf(parts: AcquisitionParts): Acquisition {
  const { record, lease, retain, storeIf, logger, execute, beforeWrite } = parts;
  const { subject } = record;
  const write = async (content: SealedOutcome): Promise<StoredOutcome | undefined> => {
    beforeWrite();
    const recorded = await lease.complete({ content, substitute: () => record.seal(REFUSED), retain });
    if (recorded === undefined)
      logger.error(`${subject}: the record could not be stored, so a repeated call may run again.${lease.failureNote}`);
    else if ('response' in recorded) return record.outcomeOfWinner(recorded.response);
    else if (recorded !== content)
      logger.warn(
        `${subject}: repeated calls will fail, because the store did not accept a record of ${content.length} bytes. ` +
          `Lower maxSize, or raise the store's limit.${lease.failureNote}`,
      );
    return undefined;
  };
  return {
    kind: 'acquired',
    execute,
    shouldRecord: (outcome, byDefault) => {
      try {
        return storeIf ? callStoreIf(storeIf, outcome) : byDefault;
      } catch (error) {
        logger.error(`${subject}: storeIf failed, so the default applies: ${String(error)}`);
        return byDefault;
      }
    },
    prepare: (outcome) => write.bind(undefined, record.encode(outcome)),
    release: () => lease.release(),
  };
}

/** Refuses `undefined` and a promise, which would count as false and true. */
function callStoreIf(storeIf: (outcome: IdempotencyOutcome) => unknown, outcome: IdempotencyOutcome): boolean {
  const decision = storeIf(outcome);
  if (decision === undefined) throw new TypeError('it returned undefined, but must return true or false');
  if (!isThenable(decision)) return Boolean(decision);
  // An unhandled rejection would end the process.
  Promise.resolve(decision).catch(() => undefined);
  throw new TypeError('it returned a promise. Make it a synchronous function that returns true or false');
}

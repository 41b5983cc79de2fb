// Converts a result of onceInTransaction() to the string that its row holds, and back.
import { IdempotencyMismatchError, IdempotencyNotReplayableError } from '../core/errors/index.js';
import { escapingLogger } from '../core/escaping-logger.js';
import { fromData, toData, type ResultCodec } from '../core/result-codec.js';
import { findNonData, sizeOf } from '../utils/plain-data.js';
import { deserialize } from '../utils/serialization/deserialize.js';
import { serialize } from '../utils/serialization/serialize.js';
import { CALL_SITE } from './once-table.js';

/** Stored instead of a result. It is not base64, so no result can equal it. */
const NOT_REPLAYABLE = '-';

/** A fingerprint follows the result, where 0.1.0 ignores it: base64 skips the dot, and V8 stops after the value. */
const FINGERPRINT_SUFFIX = /\.([\da-f]{64})$/;

const logger = escapingLogger('onceInTransaction');

interface OnceCall<T> extends ResultCodec<T> {
  readonly key: string;
  /** The digest, or `''` for a call without a fingerprint. */
  readonly fingerprint: string;
  /** In bytes. */
  readonly maxSize: number;
}

export async function writeResult<T>(
  write: (stored: string) => Promise<unknown>,
  result: T,
  call: OnceCall<T>,
): Promise<void> {
  let stored = NOT_REPLAYABLE;
  try {
    stored = await encode(result, call);
  } finally {
    // Also after an error, because the caller may catch it and commit the effect.
    await write(call.fingerprint === '' ? stored : `${stored}.${call.fingerprint}`);
  }
}

async function encode<T>(result: T, call: OnceCall<T>): Promise<string> {
  const { key, maxSize } = call;
  const data = call.serialize ? await toData(result, call, CALL_SITE) : plainOrUndefined(result, key);
  const size = sizeOf(data);
  if (size <= maxSize) return serialize(data).toString('base64');
  logger.warn(
    `Repeated calls for "${key}" will fail, because its result has ${size} bytes, but maxSize is ${maxSize}. ` +
      'Return less from the callback, such as an ID, or raise maxSize.',
  );
  return NOT_REPLAYABLE;
}

const reportedKinds = new Set<string>();

/** Does not fail the transaction, because drivers and ORMs return class instances, which many callers ignore. */
function plainOrUndefined(result: unknown, key: string): unknown {
  const problem = findNonData(result, 'result');
  if (problem === undefined) return result;
  if (!reportedKinds.has(problem.kind)) {
    reportedKinds.add(problem.kind);
    logger.warn(
      `Repeated calls for "${key}" will receive undefined, because ${problem.path} is ${problem.kind}, which cannot be stored. ` +
        'Return plain data or nothing from the callback, or set serialize and deserialize. This is logged once for each class.',
    );
  }
  return undefined;
}

export function replay<T>(stored: string, call: OnceCall<T>): Promise<unknown> {
  const suffix = FINGERPRINT_SUFFIX.exec(stored);
  if (suffix !== null && suffix[1] !== call.fingerprint) throw new IdempotencyMismatchError(call.key);
  return fromData(decode(stored.slice(0, suffix?.index), call.key), call);
}

/** An unreadable record still shows that the callback has run. */
function decode(stored: string, key: string): unknown {
  if (stored === NOT_REPLAYABLE)
    throw new IdempotencyNotReplayableError(key, 'its result was larger than maxSize, or could not be serialized');
  try {
    return deserialize(Buffer.from(stored, 'base64'));
  } catch (error) {
    throw new IdempotencyNotReplayableError(key, `its record cannot be read: ${(error as Error).message}`);
  }
}

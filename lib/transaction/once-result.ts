// Converts a result of onceInTransaction() to the string that its row holds, and back.
import { Logger } from '@nestjs/common';
import { IdempotencyNotReplayableError } from '../core/errors/index.js';
import { fromData, toData, type ResultCodec } from '../core/result-codec.js';
import { findNonData } from '../utils/plain-data.js';
import { printable } from '../utils/printable.js';
import { deserialize } from '../utils/serialization/deserialize.js';
import { serialize } from '../utils/serialization/serialize.js';
import { CALL_SITE } from './once-table.js';

/** Stored instead of a result. It is not base64, so no result can equal it. */
const NOT_REPLAYABLE = '-';

export async function writeResult<T>(
  write: (stored: string) => Promise<unknown>,
  key: string,
  result: T,
  codec: ResultCodec<T>,
): Promise<void> {
  let stored = NOT_REPLAYABLE;
  try {
    const data = codec.serialize ? await toData(result, codec, CALL_SITE) : plainOrUndefined(result, key);
    stored = serialize(data).toString('base64');
  } finally {
    // Also after an error, because the caller may catch it and commit the effect.
    await write(stored);
  }
}

/** The kinds of result that a warning has named, such as `an instance of Order`. */
const reportedKinds = new Set<string>();

/** Does not fail the transaction, because drivers and ORMs return class instances, which many callers ignore. */
function plainOrUndefined(result: unknown, key: string): unknown {
  const problem = findNonData(result, 'result');
  if (problem === undefined) return result;
  if (!reportedKinds.has(problem.kind)) {
    reportedKinds.add(problem.kind);
    new Logger('onceInTransaction').warn(
      printable(
        `Repeated calls for "${key}" will receive undefined, because ${problem.path} is ${problem.kind}, which cannot be stored. ` +
          'Return plain data or nothing from the callback, or set serialize and deserialize. This is logged once for each class.',
      ),
    );
  }
  return undefined;
}

export function replay<T>(stored: string, key: string, codec: ResultCodec<T>): unknown {
  return fromData(decode(stored, key), codec);
}

/** An unreadable record still shows that the callback has run. */
function decode(stored: string, key: string): unknown {
  if (stored === NOT_REPLAYABLE) throw new IdempotencyNotReplayableError(key, 'its result could not be serialized');
  try {
    return deserialize(Buffer.from(stored, 'base64'));
  } catch (error) {
    throw new IdempotencyNotReplayableError(key, `its record cannot be read: ${(error as Error).message}`);
  }
}

import { deserialize, serialize } from 'node:v8';
import { IdempotencyNotReplayableError } from '../core/errors/index.js';
import { optionError } from '../core/options/index.js';
import { fromData, toData, type ResultCodec } from '../core/result-codec.js';
import { AsyncContext } from '../utils/async-context.js';

export const PLACE = 'onceInTransaction()';

/** Stored instead of a result. It is not base64, so no result can equal it. */
const NOT_REPLAYABLE = '-';

export interface OnceResult<T> {
  /** Whether this call has run the body. */
  readonly first: boolean;
  /** What the body returned, now or at the first call. */
  readonly result: T;
}

/** The row of one key, as one transaction sees it. */
export interface OnceRecord {
  /** Identifies the transaction and the table. */
  readonly scope: string;
  /** Locks the row, and returns its stored result, if any. */
  read(): string | undefined | Promise<string | undefined>;
  write(stored: string): unknown;
}

/** Calls in flight. Database locks do not separate the calls of one transaction. */
const inFlight = new Map<string, Promise<{ readonly stored: string }>>();
const ancestors = new AsyncContext<readonly string[]>();

/** Runs the body or replays its record. Concurrent calls in one transaction share one result, or one error. */
export async function runOnce<T>(
  record: OnceRecord,
  key: string,
  body: () => T | Promise<T>,
  codec: ResultCodec<T>,
): Promise<OnceResult<T>> {
  const id = `${record.scope}:${key}`;
  const chain = ancestors.get() ?? [];
  const earlier = inFlight.get(id);
  if (earlier !== undefined) {
    if (chain.includes(id))
      throw optionError(PLACE, `the body for "${key}" uses the same key again. Give the inner call its own key`);
    return replay((await earlier).stored, key, codec);
  }
  const running = ancestors.run([...chain, id], () => readOrRun(record, body, codec));
  inFlight.set(id, running);
  const { stored, fresh } = await running.finally(() => inFlight.delete(id));
  return fresh ?? replay(stored, key, codec);
}

async function readOrRun<T>(record: OnceRecord, body: () => T | Promise<T>, codec: ResultCodec<T>) {
  const found = await record.read();
  if (found !== undefined) return { stored: found };
  const result = await body();
  let stored = NOT_REPLAYABLE;
  try {
    stored = serialize(await toData(result, codec, PLACE)).toString('base64');
  } finally {
    // Also after an error, because the caller may catch it and commit the effect.
    await record.write(stored);
  }
  return { stored, fresh: { first: true, result } };
}

async function replay<T>(stored: string, key: string, codec: ResultCodec<T>): Promise<OnceResult<T>> {
  if (stored === NOT_REPLAYABLE) throw new IdempotencyNotReplayableError(key, 'the result was not plain data');
  return { first: false, result: (await fromData(deserialize(Buffer.from(stored, 'base64')), codec)) as T };
}

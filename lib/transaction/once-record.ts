import { deserialize, serialize } from 'node:v8';
import { IdempotencyNotReplayableError } from '../core/errors/index.js';
import { optionError } from '../core/options/index.js';
import { findNonData, fromData, toData, type ResultCodec } from '../core/options/plain-data.js';
import { AsyncContext } from '../utils/async-context.js';

export const PLACE = 'onceInTransaction()';

/** Stored instead of a result. It is not base64, so no result can equal it. */
const NOT_REPLAYABLE = '-';

/** The values that are stored without `serialize`. */
export type PlainData =
  | string
  | number
  | bigint
  | boolean
  | null
  | undefined
  | Date
  | RegExp
  | ArrayBuffer
  | ArrayBufferView
  | readonly PlainData[]
  | ReadonlySet<PlainData>
  | ReadonlyMap<PlainData, PlainData>
  | { readonly [name: string]: PlainData };

/**
 * The result of `onceInTransaction()`: whether this call ran the callback, and what the callback returned. A repeated call receives
 * `undefined` in place of a result that is not plain data. TypeScript cannot distinguish an interface from a class, so the type includes
 * `undefined` for both.
 */
export type OnceResult<T, Replayed = T extends PlainData ? T : T | undefined> =
  { readonly first: true; readonly result: T } | { readonly first: false; readonly result: Replayed };

/** The row of one key, as one transaction sees it. */
export interface OnceRecord {
  /** Identifies the transaction. */
  readonly transaction: string;
  readonly table: string;
  /** Locks the row, and returns its stored result, if any. */
  read(): Promise<string | undefined>;
  write(stored: string): Promise<unknown>;
}

/** The last unfinished call, by transaction and enclosing calls. */
const lastCalls = new Map<string, Promise<unknown>>();
const enclosingCalls = new AsyncContext<
  readonly { readonly transaction: string; readonly row: string; running: boolean }[]
>();

/**
 * Runs the callback or replays its record. Calls in one transaction are serialized: database locks do not separate
 * them, and the savepoint of one could undo the writes of another. A failure also rejects the queued calls, which would
 * run after the rollback.
 */
export async function runOnce<T>(
  record: OnceRecord,
  key: string,
  body: () => T | Promise<T>,
  codec: ResultCodec<T>,
): Promise<OnceResult<T, unknown>> {
  const self = { transaction: record.transaction, row: `${record.table}:${key}`, running: true };
  const enclosing = (enclosingCalls.get() ?? []).filter(({ running }) => running);
  const rows = enclosing.filter(({ transaction }) => transaction === self.transaction).map(({ row }) => row);
  if (rows.includes(self.row)) {
    throw optionError(PLACE, `the body for "${key}" uses the same key again. Give the inner call its own key`);
  }
  const queue = JSON.stringify([self.transaction, rows]);
  const call = Promise.resolve(lastCalls.get(queue)).then(() =>
    enclosingCalls.run([...enclosing, self], () => replayOrRun(record, key, body, codec)),
  );
  lastCalls.set(queue, call);
  try {
    return await call;
  } finally {
    self.running = false;
    if (lastCalls.get(queue) === call) lastCalls.delete(queue);
  }
}

async function replayOrRun<T>(
  record: OnceRecord,
  key: string,
  body: () => T | Promise<T>,
  codec: ResultCodec<T>,
): Promise<OnceResult<T, unknown>> {
  const found = await record.read();
  if (found !== undefined) return replay(found, key, codec);
  const result = await body();
  let stored = NOT_REPLAYABLE;
  try {
    const data = codec.serialize ? await toData(result, codec, PLACE) : plainOrUndefined(result);
    stored = serialize(data).toString('base64');
  } finally {
    // Also after an error, because the caller may catch it and commit the effect.
    await record.write(stored);
  }
  return { first: true, result };
}

/** Drivers and ORMs return class instances, which most callers ignore. */
function plainOrUndefined(result: unknown): unknown {
  return findNonData(result, 'result') === undefined ? result : undefined;
}

async function replay<T>(stored: string, key: string, codec: ResultCodec<T>): Promise<OnceResult<T, unknown>> {
  if (stored === NOT_REPLAYABLE) throw new IdempotencyNotReplayableError(key, 'its result could not be serialized');
  return { first: false, result: await fromData(deserialize(Buffer.from(stored, 'base64')), codec) };
}

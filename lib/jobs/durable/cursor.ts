import { canonicalKey, CLAIM_PREFIX } from '../../core/keys/index.js';
import { decodeLabel, encodeLabel, type Place } from './stored-format.js';

const STATES = ['new', 'running', 'retrying', 'succeeded', 'failed'] as const;
const CURSOR_SUFFIX = ':cursor';

/** How long a cursor outlasts its next tick, after which its job counts as removed. */
const RETENTION_MS = 365 * 24 * 3_600_000;

/** The stored progress of a durable job. Times are in ms since the epoch. */
export interface Cursor {
  /**
   * The latest tick that has started or expired. No earlier one runs again. While `new`, the time from which ticks
   * count.
   */
  readonly tick: number;
  /** The number of started runs of `tick`. A `failed` tick without one has expired. */
  readonly attempt: number;
  /** `running` also remains after a crash, which only the job's lock reveals. `failed`: no retry is left. */
  readonly state: (typeof STATES)[number];
  readonly instance: string;
  /** When the retry is due. While `running`, the last heartbeat, if a retry could expire. */
  readonly retryAt?: number | undefined;
  /**
   * The oldest tick that has yet to start, if the schedule is known. If it were derived from `tick`, a changed schedule
   * would catch up on ticks that it never had.
   */
  readonly next?: number | undefined;
  readonly window?: number | undefined;
  /** Set if an HTTP server has the job. A run on any other instance clears it. */
  readonly onServer?: true | undefined;
  readonly lastSuccess?: number | undefined;
  /** The option in ms, once any instance has had it. */
  readonly catchUp?: number | undefined;
}

/** Uses the prefix of claims, which every release omits from its lists of locks. */
export function cursorKey(jobKey: string): string {
  return CLAIM_PREFIX + canonicalKey(jobKey) + CURSOR_SUFFIX;
}

export function isCursorKey(key: string): boolean {
  return key.endsWith(CURSOR_SUFFIX);
}

/** A run does not hold the job's own key, because the method may lock that. */
export function runKey(jobKey: string): string {
  return `${jobKey}:durable-run`;
}

export function encodeCursor({ instance, ...cursor }: Cursor): string {
  return encodeLabel(cursor, instance);
}

export function decodeCursor(label?: string): Cursor | undefined {
  const found = decodeLabel(label);
  const cursor = found && ({ ...found.fields, instance: found.text } as Cursor);
  return cursor && STATES.includes(cursor.state) ? cursor : undefined;
}

const ttlOf = ({ next }: Cursor, now: number): number => Math.ceil(Math.max(0, (next ?? now) - now)) + RETENTION_MS;

export function cursorOf(jobKey: string): Place<Cursor> {
  return { key: cursorKey(jobKey), encode: encodeCursor, decode: decodeCursor, ttl: ttlOf };
}

/** Whether the cursor's tick may run again, so that no later one can start. */
export function isUnfinished({ state }: Cursor): boolean {
  return state === 'running' || state === 'retrying';
}

/** Whether `cursor` would run the tick of `finished` again. */
export function isBehind(cursor: Cursor, finished: Cursor): boolean {
  return cursor.tick < finished.tick || (cursor.tick === finished.tick && isUnfinished(cursor));
}

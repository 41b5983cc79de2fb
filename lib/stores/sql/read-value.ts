import { LockUnavailableError } from '../../core/errors/index.js';

// Drivers give one value in several forms, as they and their clients are set up: a wide number as text, number or bigint, a boolean
// as a word or a number. Each form that says the same is read. Any other is no answer: what it says about a lock is unknown.

const TRUE = new Set<unknown>([true, 't', 'true', 1, 1n, '1']);
const FALSE = new Set<unknown>([false, 'f', 'false', 0, 0n, '0']);
const INTEGER = /^-?\d+$/;

/** @throws LockUnavailableError when they are no rows, or rows that are no objects */
export function readRows(rows: unknown): readonly Readonly<Record<string, unknown>>[] {
  if (!Array.isArray(rows)) throw notUnderstood(rows, 'rows');
  for (const row of rows as readonly unknown[]) {
    if (typeof row !== 'object' || row === null || Array.isArray(row)) throw notUnderstood(row, 'row');
  }
  return rows as Readonly<Record<string, unknown>>[];
}

/** @throws LockUnavailableError when it is no whole number */
export function readBigint(value: unknown, column: string): bigint {
  const given = textOf(value);
  if (typeof given === 'bigint') return given;
  if (typeof given === 'number' && Number.isSafeInteger(given)) return BigInt(given);
  if (typeof given === 'string' && INTEGER.test(given)) return BigInt(given);
  throw notUnderstood(value, column);
}

/** @throws LockUnavailableError when it is no number */
export function readNumber(value: unknown, column: string): number {
  const given = textOf(value);
  const number = typeof given === 'number' || typeof given === 'bigint' || isFilled(given) ? Number(given) : NaN;
  if (Number.isFinite(number)) return number;
  throw notUnderstood(value, column);
}

/** @throws LockUnavailableError when it is neither */
export function readBoolean(value: unknown, column: string): boolean {
  const given = textOf(value);
  if (TRUE.has(given)) return true;
  if (FALSE.has(given)) return false;
  throw notUnderstood(value, column);
}

/** @throws LockUnavailableError when it is no text */
export function readText(value: unknown, column: string): string {
  const given = textOf(value);
  if (typeof given === 'string') return given;
  throw notUnderstood(value, column);
}

/** `undefined` for NULL, which no setting changes. */
export function unlessNull<T>(
  value: unknown,
  column: string,
  read: (value: unknown, column: string) => T,
): T | undefined {
  return value === null ? undefined : read(value, column);
}

/** Text that came as its bytes. */
function textOf(value: unknown): unknown {
  return Buffer.isBuffer(value) ? value.toString('utf8') : value;
}

function isFilled(value: unknown): value is string {
  return typeof value === 'string' && value.trim() !== '';
}

/** @param column what could not be read */
export function notUnderstood(value: unknown, column: string): LockUnavailableError {
  const seen = value === undefined ? 'is missing' : `is ${describe(value)}`;
  return new LockUnavailableError(
    `the answer of the database was not understood: "${column}" ${seen}. Does the pool or the process change what the driver makes of values?`,
  );
}

function describe(value: unknown): string {
  if (typeof value !== 'object' || value === null) return `${typeof value} ${String(value)}`;
  return `of type ${value.constructor.name}`;
}

// Reads the results of statements, whatever the application has configured in its driver.
import { LockStoreError } from '../core/errors/index.js';

const TEXT = 25;

const identity = (value: string): string => value;
// In binary mode, pg decodes the value as a string and then copies it into a buffer.
const fromBuffer = (value: Buffer): string => value.toString('utf8');
const unreadable = (): undefined => undefined;

/**
 * Disables pg's type parsing. The store selects only `text` columns, so not even `binary: true`, which a query cannot
 * override, changes a result.
 */
export const PG_PLAIN = {
  types: {
    getTypeParser(type: number, format: string = 'text'): typeof identity | typeof fromBuffer | typeof unreadable {
      if (format === 'text') return identity;
      return type === TEXT ? fromBuffer : unreadable;
    },
  },
};

/** Restores mysql2's default parsing and object rows. */
export const MYSQL_PLAIN = {
  rowsAsArray: false,
  nestTables: false,
  namedPlaceholders: false,
  // Must be a function: with `true`, mysql2 would use the connection's own typeCast.
  typeCast: (_field: unknown, next: () => unknown): unknown => next(),
  supportBigNumbers: true,
  bigNumberStrings: false,
  decimalNumbers: false,
  infileStreamFactory: undefined,
};

/** The flags of `serverStatus`, which a result set lacks. */
export const MYSQL_STATUS = { inTransaction: 1, autocommit: 2 } as const;

/** The errors with which InnoDB can roll back a transaction. Only a deadlock always does. */
export const MYSQL_ERRNO = {
  changedSinceSnapshot: 1020,
  lockWaitTimeout: 1205,
  lockTableFull: 1206,
  deadlock: 1213,
} as const;

// The driver's configuration decides the type of a value, so the readers accept every equivalent form. They throw for
// any other, because it leaves the state of the lock unknown.

const TRUE = new Set<unknown>([true, 't', 'true', 1, 1n, '1']);
const FALSE = new Set<unknown>([false, 'f', 'false', 0, 0n, '0']);
const INTEGER = /^-?\d+$/;

export function readRows(rows: unknown): readonly Readonly<Record<string, unknown>>[] {
  if (!Array.isArray(rows)) throw notUnderstood(rows, 'rows');
  for (const row of rows as readonly unknown[]) {
    if (typeof row !== 'object' || row === null || Array.isArray(row)) throw notUnderstood(row, 'row');
  }
  return rows as Readonly<Record<string, unknown>>[];
}

export function readBigint(value: unknown, column: string): bigint {
  const given = textOf(value);
  if (typeof given === 'bigint') return given;
  if (typeof given === 'number' && Number.isSafeInteger(given)) return BigInt(given);
  if (typeof given === 'string' && INTEGER.test(given)) return BigInt(given);
  throw notUnderstood(value, column);
}

export function readNumber(value: unknown, column: string): number {
  const given = textOf(value);
  const number = typeof given === 'number' || typeof given === 'bigint' || isFilled(given) ? Number(given) : NaN;
  if (Number.isFinite(number)) return number;
  throw notUnderstood(value, column);
}

export function readBoolean(value: unknown, column: string): boolean {
  const given = textOf(value);
  if (TRUE.has(given)) return true;
  if (FALSE.has(given)) return false;
  throw notUnderstood(value, column);
}

export function readText(value: unknown, column: string): string {
  const given = textOf(value);
  if (typeof given === 'string') return given;
  throw notUnderstood(value, column);
}

export function unlessNull<T>(
  value: unknown,
  column: string,
  read: (value: unknown, column: string) => T,
): T | undefined {
  return value === null ? undefined : read(value, column);
}

function textOf(value: unknown): unknown {
  return Buffer.isBuffer(value) ? value.toString('utf8') : value;
}

function isFilled(value: unknown): value is string {
  return typeof value === 'string' && value.trim() !== '';
}

export function notUnderstood(value: unknown, column: string): LockStoreError {
  const seen = value === undefined ? 'is missing' : `is ${describe(value)}`;
  return new LockStoreError(
    `the reply of the database was not understood: "${column}" ${seen}. Check the pool and the driver for custom type parsers or result formats.`,
  );
}

function describe(value: unknown): string {
  if (typeof value !== 'object' || value === null) return `${typeof value} ${String(value)}`;
  return `of type ${value.constructor.name}`;
}

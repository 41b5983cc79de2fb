import { inspect } from 'node:util';
import { HttpException } from '@nestjs/common';
import { describe, expect, it } from '@jest/globals';
import * as errors from '../../../lib/core/errors/index.js';
import {
  codeOf,
  detailOf,
  isLockError,
  LockErrorCode,
  LockException,
  type LockError,
} from '../../../lib/core/errors/index.js';
import { LockTransactionError } from '../../../lib/transaction/index.js';

const key = 'order:4711';
const holder = 'worker-3:812';
const detail = `"${key}" failed`;
const cause = new Error('connect ECONNREFUSED 10.0.0.7:6379');
const PRIVATE = /4711|worker-3|10\.0\.0\.7/;

const named = <T extends Error>(error: T) => ({ name: error.constructor.name, error });

const EXCEPTIONS = [
  { status: 423, ...named(new errors.LockContendedError({ key, holder, waited: 5 })) },
  { status: 423, ...named(new errors.LockContendedError({ key, holder, waited: 0, maxWaiters: 2 })) },
  { status: 503, ...named(new errors.LockUnavailableError(detail, { key, cause })) },
  { status: 503, ...named(new LockTransactionError(detail, 'deadlock', 'usable', { key, cause })) },
  { status: 503, ...named(new errors.LockShutdownError(key)) },
  { status: 409, ...named(new errors.LockFencedError(detail, 7n)) },
  { status: 400, ...named(new errors.FencingHeaderError(detail)) },
  { status: 409, ...named(new errors.IdempotencyConflictError(key, 5)) },
  { status: 422, ...named(new errors.IdempotencyMismatchError(key)) },
  { status: 410, ...named(new errors.IdempotencyNotReplayableError(key, 'it is too large')) },
];

const PLAIN_ERRORS = [
  new errors.LockStoreError(detail, { key, cause }),
  new errors.LockLostError(key, 'its lease has expired'),
  new errors.LockKeyError(detail),
  new errors.LockReentrancyError(key),
  new errors.LockOptionsError(detail),
].map(named);

const ALL: { name: string; error: LockError }[] = [...EXCEPTIONS, ...PLAIN_ERRORS];

it('covers every error code', () => {
  expect(new Set(ALL.map(({ error }) => error.code))).toEqual(new Set(Object.values(LockErrorCode)));
});

describe('isLockError()', () => {
  it.each(ALL)('recognizes a $name, and only by its own code', ({ error }) => {
    expect(isLockError(error)).toBe(true);
    expect(Object.values(LockErrorCode).filter((code) => isLockError(error, code))).toEqual([error.code]);
  });

  it.each(ALL)("does not mistake an application's error with the fields of a $name", ({ name, error }) => {
    const fields = { ...error, name, message: error.message };
    for (const other of [new Error(), new HttpException('Conflict', 409), {}]) {
      Object.assign(other, fields);
      expect(other).toHaveProperty('code', error.code);
      expect([isLockError(other), isLockError(other, error.code)]).toEqual([false, false]);
    }
  });

  it('recognizes an error from another copy of the package', () => {
    const brand = Symbol.for('nestjs-distributed-lock:error');
    const foreign = Object.assign(new Error(), { [brand]: 'exception', code: LockErrorCode.Contended });
    expect(isLockError(foreign, LockErrorCode.Contended)).toBe(true);
  });

  it.each([undefined, null, 423, 'LOCK_CONTENDED'])('returns false for %p', (value) => {
    expect(isLockError(value)).toBe(false);
  });
});

describe.each(EXCEPTIONS)('a $name', ({ name, status, error }) => {
  it(`is an HttpException with the status ${status}`, () => {
    expect(error).toBeInstanceOf(HttpException);
    expect(error).toBeInstanceOf(LockException);
    expect([error.name, error.getStatus()]).toEqual([name, status]);
  });

  it('shows a client neither the key, nor the holder, nor the cause', () => {
    expect(JSON.stringify([error.message, error.getResponse(), error.extensions])).not.toMatch(PRIVATE);
  });

  it('shows the key in a log', () => {
    expect(error.detail).toContain(key);
    expect(detailOf(error)).toBe(error.detail);
    expect(String(error)).toBe(`${name}: ${error.detail}`);
    expect(error.stack).toContain(`${name}: ${error.detail}\n    at `);
    expect(inspect(error)).toContain(error.detail);
  });

  it('leaves its detail and cause out of JSON', () => {
    const fields = Object.keys(JSON.parse(JSON.stringify(error)) as object);
    expect(fields.filter((field) => field === 'detail' || field === 'cause')).toEqual([]);
  });
});

it('names the holder in the detail of a contended call', () => {
  expect(new errors.LockContendedError({ key, holder, waited: 5 }).detail).toBe(
    `"${key}" is locked by ${holder}; gave up after 5 ms`,
  );
});

it("keeps the callback's result out of a logged LockLostError", () => {
  const error = new errors.LockLostError('k', 'its lease has expired', undefined, { card: 'secret-number' });
  expect(error.result).toEqual({ card: 'secret-number' });
  expect(JSON.stringify(error) + inspect(error)).not.toContain('secret-number');
});

describe.each(PLAIN_ERRORS)('a $name', ({ name, error }) => {
  it('has no HTTP status, so that Nest logs and hides it', () => {
    expect(error).not.toBeInstanceOf(HttpException);
    expect(['status', 'statusCode', 'getStatus', 'expose'].filter((field) => field in error)).toEqual([]);
  });

  it('is described by its message', () => {
    expect(error.name).toBe(name);
    expect(error.message).toContain(key);
    expect(detailOf(error)).toBe(error.message);
  });
});

it('accepts only single identifiers as error codes', () => {
  expect(codeOf({ code: '57P01' })).toBe('57P01');
  expect(codeOf({ code: 'LOCK_UNAVAILABLE', cause: { code: 'ETIMEDOUT' } })).toBe('ETIMEDOUT');
  for (const cause of [undefined, null, 'ETIMEDOUT', { code: 14 }, { code: 'order:7' }, { code: 'x' }]) {
    expect(codeOf(cause)).toBeUndefined();
  }
  const circle: { code?: string; cause?: unknown } = {};
  circle.cause = circle;
  expect(codeOf(circle)).toBeUndefined();
});

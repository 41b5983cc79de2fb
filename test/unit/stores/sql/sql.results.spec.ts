import { describe, expect, it } from '@jest/globals';
import {
  readBigint,
  readBoolean,
  readNumber,
  readRows,
  readText,
  unlessNull,
} from '../../../../lib/sql-access/results.js';

const notUnderstood = expect.objectContaining({
  code: 'LOCK_STORE',
  message: expect.stringMatching(/not understood: "column"/),
});
const thrownBy = (read: () => unknown): unknown => {
  try {
    return { gives: read() };
  } catch (error) {
    return error;
  }
};

describe('what a database says is read in every form that a driver has for it', () => {
  it.each([['9007199254740993'], [9007199254740993n], [Buffer.from('9007199254740993')]])('a token: %p', (value) => {
    expect(readBigint(value, 'column')).toBe(9007199254740993n);
  });

  it.each([[12.5], ['12.5'], [Buffer.from('12.5')]])('a number: %p', (value) => {
    expect(readNumber(value, 'column')).toBe(12.5);
  });

  it.each([true, 't', 'true', 1, 1n, Buffer.from('t')])('yes: %p', (value) => {
    expect(readBoolean(value, 'column')).toBe(true);
  });

  it.each([false, 'f', 'false', 0, 0n, Buffer.from('f')])('no: %p', (value) => {
    expect(readBoolean(value, 'column')).toBe(false);
  });

  it.each(['é', Buffer.from('é')])('a text: %p', (value) => {
    expect(readText(value, 'column')).toBe('é');
  });

  it('nothing', () => {
    expect(unlessNull(null, 'column', readText)).toBeUndefined();
  });
});

describe('a value of another type is not understood', () => {
  it.each([undefined, '', 'one', 1.5, 2 ** 53, NaN, true, {}, [1], Buffer.from('one')])('%p is no token', (value) => {
    expect(thrownBy(() => readBigint(value, 'column'))).toEqual(notUnderstood);
  });

  it.each([undefined, null, '', ' ', 'one', NaN, Infinity, false, {}, [], [5], new Date(5)])(
    '%p is no number',
    (value) => {
      expect(thrownBy(() => readNumber(value, 'column'))).toEqual(notUnderstood);
    },
  );

  it.each([undefined, null, 'yes', 2, {}, []])('%p is neither yes nor no', (value) => {
    expect(thrownBy(() => readBoolean(value, 'column'))).toEqual(notUnderstood);
  });

  it.each([undefined, null, 1, {}, ['text']])('%p is no text', (value) => {
    expect(thrownBy(() => readText(value, 'column'))).toEqual(notUnderstood);
  });

  it.each([undefined, null, {}, 'rows', 1])('%p are no rows', (rows) => {
    expect(thrownBy(() => readRows(rows))).toMatchObject({ code: 'LOCK_STORE' });
  });

  it.each([[[['a']]], [['a']], [[undefined]], [[null]]])('%p has a row that is no object', (rows) => {
    expect(thrownBy(() => readRows(rows))).toMatchObject({ code: 'LOCK_STORE' });
  });

  it('a missing column is not NULL', () => {
    expect(thrownBy(() => unlessNull(undefined, 'column', readText))).toEqual(notUnderstood);
  });
});

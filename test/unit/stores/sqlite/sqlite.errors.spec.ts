import { describe, expect, it } from '@jest/globals';
import { LockStoreError } from '../../../../lib/core/errors/index.js';
import { isBusy, resultCode, toLockError } from '../../../../lib/stores/sql/sqlite/sqlite-errors.js';

const failure = (code: string) => Object.assign(new Error(code), { code });
const nodeFailure = (errcode: number) => Object.assign(new Error('x'), { code: 'ERR_SQLITE_ERROR', errcode });

describe('driver errors', () => {
  it('are recognized by their primary code, whichever driver they come from', () => {
    expect(resultCode(failure('SQLITE_BUSY_SNAPSHOT'))).toBe('SQLITE_BUSY');
    expect(resultCode(failure('SQLITE_READONLY'))).toBe('SQLITE_READONLY');
    // SQLITE_BUSY_RECOVERY and SQLITE_READONLY_DIRECTORY
    expect(resultCode(nodeFailure(261))).toBe('SQLITE_BUSY');
    expect(resultCode(nodeFailure(1544))).toBe('SQLITE_READONLY');
    expect(resultCode(failure('ENOENT'))).toBeUndefined();
    expect(resultCode(undefined)).toBeUndefined();
  });

  it('count as busy only when another connection has the database locked', () => {
    expect(['SQLITE_BUSY', 'SQLITE_LOCKED', 'SQLITE_PROTOCOL'].every((code) => isBusy(failure(code)))).toBe(true);
    expect(['SQLITE_FULL', 'SQLITE_IOERR_WRITE', 'SQLITE_ERROR'].some((code) => isBusy(failure(code)))).toBe(false);
  });

  it.each(['SQLITE_NOTADB', 'SQLITE_CORRUPT_INDEX', 'SQLITE_READONLY_DBMOVED', 'SQLITE_PERM', 'SQLITE_AUTH'])(
    '%s is final, and keeps its cause',
    (code) => {
      const cause = failure(code);
      expect(toLockError(cause, '/tmp/a.db')).toMatchObject({ code: 'LOCK_STORE', retryable: false, cause });
    },
  );

  it('are retryable for a full disk or a failed read', () => {
    expect(toLockError(failure('SQLITE_FULL'), '/tmp/a.db')).toMatchObject({ retryable: true });
    expect(toLockError(failure('SQLITE_IOERR_READ'), '/tmp/a.db')).toMatchObject({ retryable: true });
  });

  it('are passed through if they are already lock errors', () => {
    const error = new LockStoreError('x');
    expect(toLockError(error, '/tmp/a.db')).toBe(error);
  });
});

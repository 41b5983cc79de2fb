import { describe, expect, it, jest } from '@jest/globals';
import { retryWhileBusy } from '../../../../lib/stores/sql/sqlite/sqlite-connection.js';
import { useVirtualTime } from '../../../support/virtual-time.js';

useVirtualTime();

const failure = (code: string) => Object.assign(new Error(code), { code });

describe('retrying while the database is busy', () => {
  it('yields to the event loop between attempts, and returns the first successful result', async () => {
    let tries = 0;
    let turns = 0;
    const spin = setInterval(() => (turns += 1), 1);
    const result = await retryWhileBusy(
      () => {
        tries += 1;
        if (tries < 8) throw failure('SQLITE_BUSY');
        return 'done';
      },
      1_000,
      'a.db',
    );
    clearInterval(spin);
    expect([result, tries]).toEqual(['done', 8]);
    expect(turns).toBeGreaterThan(2);
  });

  it('gives up after the timeout, as a store error with the cause', async () => {
    const start = performance.now();
    const cause = failure('SQLITE_BUSY');
    const trying = retryWhileBusy(() => fail(cause), 60, 'a.db');
    await expect(trying).rejects.toMatchObject({ code: 'LOCK_STORE', retryable: true, cause });
    expect(performance.now() - start).toBeGreaterThanOrEqual(60);
    expect(performance.now() - start).toBeLessThanOrEqual(65);
  });

  it('does not retry other errors', async () => {
    const work = jest.fn(() => fail(failure('SQLITE_FULL')));
    await expect(retryWhileBusy(work, 1_000, 'a.db')).rejects.toMatchObject({ code: 'SQLITE_FULL' });
    expect(work).toHaveBeenCalledTimes(1);
  });
});

function fail(error: unknown): never {
  throw error;
}

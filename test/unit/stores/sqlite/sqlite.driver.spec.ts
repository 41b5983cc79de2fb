import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it, jest } from '@jest/globals';
import { loadDriver } from '../../../../lib/stores/sql/sqlite/sqlite-driver.js';

describe('the driver', () => {
  it('is better-sqlite3 if that is installed', async () => {
    const { default: Database } = await import('better-sqlite3');
    expect(await loadDriver(undefined)).toBe(Database);
    expect(await loadDriver('better-sqlite3')).toBe(Database);
  });

  it('can be a class that the user supplies', async () => {
    class Own {}
    expect(await loadDriver(Own as never)).toBe(Own);
  });

  it('is node:sqlite on request, or if better-sqlite3 is missing', async () => {
    const cause = Object.assign(new Error("Cannot find package 'better-sqlite3'"), { code: 'ERR_MODULE_NOT_FOUND' });
    const missing = { name: 'better-sqlite3', exports: 'default', load: async () => ({ failure: cause }) };
    expect(await loadDriver('node:sqlite')).toBe(DatabaseSync);
    expect(await loadDriver(undefined, missing)).toBe(DatabaseSync);
  });

  it('names the fix in a runtime without node:sqlite', async () => {
    jest.spyOn(process, 'getBuiltinModule').mockReturnValueOnce(undefined);
    await expect(loadDriver('node:sqlite')).rejects.toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringContaining('Install better-sqlite3'),
    });
  });
});

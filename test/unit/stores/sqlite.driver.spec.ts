import { describe, expect, it } from '@jest/globals';
import { LockOptionsError } from '../../../lib/core/errors/index.js';
import { loadDriver } from '../../../lib/stores/sql/sqlite/sqlite-driver.js';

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

  it('node:sqlite is rejected if Node lacks it, with the required version', async () => {
    const had = process.getBuiltinModule;
    process.getBuiltinModule = () => undefined;
    try {
      await expect(loadDriver('node:sqlite')).rejects.toBeInstanceOf(LockOptionsError);
      await expect(loadDriver('node:sqlite')).rejects.toThrow(/Node 22\.13/);
    } finally {
      process.getBuiltinModule = had;
    }
  });
});

import { afterAll } from '@jest/globals';
import { sqliteStore, type SqliteDriver, type SqliteStoreOptions } from '../../../lib/stores/sql/sqlite/index.js';
import { storeConformance } from '../../../lib/testing/index.js';
import { markingSlowGroups } from '../slow.js';
import { SqliteBackend } from './sqlite-backend.js';

interface Variant {
  readonly driver: SqliteDriver;
  /** What the store is given as its `driver`. Default: that class. */
  readonly option?: SqliteStoreOptions['driver'];
  /** Subclasses of the driver that return values in other forms, by name. */
  readonly settings: Readonly<Record<string, SqliteDriver>>;
}

/** Defines the conformance tests of one driver, on a new file. */
export function sqliteConformance(name: string, { driver, option = driver, settings }: Variant): void {
  const backend = new SqliteBackend(driver);
  afterAll(() => backend.stop());

  const withDriver = (given: typeof option) => (commandTimeout: number) =>
    sqliteStore({ filename: backend.filename, driver: given, commandTimeout });

  storeConformance(
    name,
    {
      createStore: withDriver(option),
      guarantees: {
        ownership: true,
        fencing: 'global',
        survivesFailover: false,
        fifo: true,
        reach: 'host',
        expiry: 'lease',
        wakeUp: 'poll',
      },
      modes: ['exclusive', 'shared', 'permits'],
      clientSettings: Object.fromEntries(
        Object.entries(settings).map(([setting, each]) => [setting, withDriver(each)]),
      ),
      createRefused: 'not applicable: it is a file',
      hooks: backend.hooks(),
    },
    markingSlowGroups,
  );
}

import { mysql2Driver } from '../../sql-access/libraries/mysql2.js';
import { pgDriver } from '../../sql-access/libraries/pg.js';
import { mongodbDriver } from './mongodb.js';
import { WatchedConnection } from './watched-connection.js';

const DRIVERS = [pgDriver, mysql2Driver, mongodbDriver];

const seen = new WeakSet<object>();

/** The names of the drivers that are watched. */
export const watchedDrivers = new Set<string>();

/** Watches each copy of a driver that has been loaded. It loads none, and finds none in a bundle. */
export function watchDrivers(): void {
  // A bundler would replace an imported createRequire().
  const { cache } = process.getBuiltinModule('node:module').createRequire(process.execPath);
  for (const file of Object.keys(cache)) {
    const driver = DRIVERS.find((each) => each.file.test(file));
    const exports: unknown = driver && cache[file]?.exports;
    if (driver === undefined || seen.has(Object(exports) as object)) continue;
    const isWatched = driver.watch(exports, (connection) => {
      const watched = new WatchedConnection(connection);
      return (step) => watched.admit(step);
    });
    if (!isWatched) continue;
    seen.add(exports as object);
    watchedDrivers.add(driver.name);
  }
}

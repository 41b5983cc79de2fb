import { bindCallback, type Admit, type DriverConnection } from '../../sql-access/libraries/common/driver.js';
import { mysql2Driver } from '../../sql-access/libraries/mysql2.js';
import { pgDriver } from '../../sql-access/libraries/pg.js';
import { prototypeWith } from '../../utils/members.js';
import { wrap } from '../../utils/method-wrappers.js';
import { mongodbDriver } from './mongodb.js';
import { WatchedConnection } from './watched-connection.js';

const DRIVERS = [pgDriver, mysql2Driver, mongodbDriver];

const seenFiles = new Set<string>();

export const watchedDrivers = new Set<string>();

/** Watches each loaded copy of a driver. It loads none, and finds none in a bundle. */
export function watchDrivers(): void {
  // A bundler would replace an imported createRequire().
  const { cache } = process.getBuiltinModule('node:module').createRequire(process.execPath);
  for (const file of Object.keys(cache)) {
    if (seenFiles.has(file)) continue;
    seenFiles.add(file);
    for (const driver of DRIVERS) {
      if (driver.file.test(file) && driver.watch(cache[file]?.exports, open)) watchedDrivers.add(driver.name);
      const { pool } = driver;
      if (pool?.file.test(file))
        wrap(prototypeWith(cache[file]?.exports, pool.method), [pool.method], (get, args) => get(bindCallback(args)));
    }
  }
}

function open(connection: DriverConnection): Admit {
  const watched = new WatchedConnection(connection);
  return (step) => watched.admit(step);
}

import { prototypeWith } from '../utils/members.js';
import { mongodbDriver } from './libraries/mongodb.js';
import { mysql2Driver } from './libraries/mysql2.js';
import { pgDriver } from './libraries/pg.js';
import { bindCallback, type Admit, type DriverConnection } from './transactions/driver.js';
import { WatchedConnection } from './transactions/watched-connection.js';
import { wrap } from './wrappers.js';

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

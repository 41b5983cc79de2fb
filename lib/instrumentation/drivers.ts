import { prototypeWith } from '../utils/members.js';
import { Changes } from './changes.js';
import { mongodbDriver } from './libraries/mongodb.js';
import { mysql2Driver } from './libraries/mysql2.js';
import { pgDriver } from './libraries/pg.js';
import { bindCallback } from './transactions/driver.js';
import { wrap } from './wrappers.js';

const DRIVERS = [pgDriver, mysql2Driver, mongodbDriver];

/** The files that have been looked at, and the names of the drivers among them. */
const found = new WeakMap<Changes, { readonly files: Set<string>; readonly drivers: Set<string> }>();

const NONE: ReadonlySet<string> = new Set();

export const watchedDrivers = (): ReadonlySet<string> =>
  (Changes.current && found.get(Changes.current)?.drivers) ?? NONE;

/** Watches each loaded copy of a driver. It loads none, and finds none in a bundle. */
export function watchDrivers(changes: Changes): void {
  const { files, drivers } = found.getOrInsertComputed(changes, () => ({ files: new Set(), drivers: new Set() }));
  // A bundler would replace an imported createRequire().
  const { cache } = process.getBuiltinModule('node:module').createRequire(process.execPath);
  for (const file of Object.keys(cache)) {
    if (files.has(file)) continue;
    files.add(file);
    for (const driver of DRIVERS) {
      if (driver.file.test(file) && driver.watch(cache[file]?.exports)) drivers.add(driver.name);
      const { pool } = driver;
      if (pool?.file.test(file))
        wrap(prototypeWith(cache[file]?.exports, pool.method), [pool.method], (get, args) => get(bindCallback(args)));
    }
  }
}

import { Utils } from '@mikro-orm/core';

/** The workspace has version 6, which runs on Node.js 20. `npm run test:latest` installs a later one. */
export const IS_MIKRO_ORM_6 = Utils.getORMVersion().startsWith('6.');

/** Returns the `driverOptions` for settings of the driver. Version 6 passes them to Knex, and 7 to the driver. */
export const driverOptionsOf = (settings) => (IS_MIKRO_ORM_6 ? { connection: settings } : settings);

// The entry to all that wraps or watches the drivers, ORMs and emitters of an application.
import { fieldOf, hasMembers, unlessItThrows, type Members } from '../utils/members.js';
import { watchDrivers } from './drivers.js';
import { followCqrs } from './libraries/cqrs.js';
import { followDrizzle } from './libraries/drizzle.js';
import { followEventEmitter } from './libraries/event-emitter.js';
import { followKnex } from './libraries/knex.js';
import { followKysely } from './libraries/kysely.js';
import { followMikroOrm } from './libraries/mikro-orm.js';
import { followMongodb } from './libraries/mongodb.js';
import { followNestjsCls } from './libraries/nestjs-cls.js';
import { followPrisma } from './libraries/prisma.js';
import { followSequelize } from './libraries/sequelize.js';
import { followTypeorm } from './libraries/typeorm.js';

export { watchDrivers, watchedDrivers } from './drivers.js';
export { followPostgresJs } from './libraries/postgres-js.js';

/**
 * Each wraps the methods that begin a transaction if `db` is an instance of its library, and returns whether it is. It
 * receives arbitrary objects, and must not match a mock.
 */
const DATABASE_LIBRARIES: readonly ((db: Members) => boolean)[] = [
  followNestjsCls,
  followMongodb,
  followTypeorm,
  followSequelize,
  followPrisma,
  followMikroOrm,
  followKysely,
  followKnex,
  followDrizzle,
];

const followed = new WeakSet<object>();

/** Follows the events of a provider, and the transactions of the provider or of its fields. */
export function followProvider(instance: Members): void {
  followEventEmitter(instance);
  followCqrs(instance);
  if (followDatabase(instance) || Symbol.iterator in instance) return;
  for (const field of Object.keys(instance).map((name) => fieldOf(instance, name)))
    if (hasMembers(field)) unlessItThrows(() => followDatabase(field));
}

/** Returns whether `db` belongs to a known library. */
function followDatabase(db: Members): boolean {
  if (!DATABASE_LIBRARIES.some((follow) => follow(db))) return false;
  // A library can load its driver late.
  if (!followed.has(db)) watchDrivers();
  followed.add(db);
  return true;
}

// Installs and removes all that wraps or watches the drivers, ORMs and emitters of an application.
import { fieldOf, hasMembers, unlessItThrows, type Members } from '../utils/members.js';
import { Changes } from './changes.js';
import { watchDrivers } from './drivers.js';
import { followCqrs } from './libraries/cqrs.js';
import { followDrizzle } from './libraries/drizzle.js';
import { followEventEmitter } from './libraries/event-emitter.js';
import { followKnex } from './libraries/knex.js';
import { followKysely } from './libraries/kysely.js';
import { followMikroOrm } from './libraries/mikro-orm.js';
import { followMongodb } from './libraries/mongodb.js';
import { followNestjsCls } from './libraries/nestjs-cls.js';
import { followPostgresJs, isPostgresJs } from './libraries/postgres-js.js';
import { followPrisma } from './libraries/prisma.js';
import { followSequelize } from './libraries/sequelize.js';
import { followTypeorm } from './libraries/typeorm.js';

export { watchedDrivers } from './drivers.js';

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

/** One application's use of the instrumentation. The last to be removed undoes the changes of all. */
export class Installation {
  readonly #changes = Changes.retain();
  readonly #followed = new WeakSet<object>();
  #unsubscribe: (() => void) | undefined;
  #isRemoved = false;

  /** Watches the drivers that have been loaded by now. */
  watchDrivers(): void {
    this.change(() => watchDrivers(this.#changes));
  }

  /** Follows the events of a provider, and the transactions of the provider or of its fields. */
  follow(provider: Members): void {
    this.change(() => {
      followEventEmitter(provider);
      followCqrs(provider);
      if (this.#followDatabase(provider) || Symbol.iterator in provider) return;
      for (const field of Object.keys(provider).map((name) => fieldOf(provider, name)))
        if (hasMembers(field)) unlessItThrows(() => this.#followDatabase(field));
    });
  }

  /** Follows the libraries that publish their transactions. Until the removal, that keeps this package in memory. */
  subscribe(): void {
    if (!this.#isRemoved) this.#unsubscribe ??= followPostgresJs();
  }

  /** Runs code that uses the wrappers, and lets the removal undo that. */
  change(wrap: () => void): void {
    if (!this.#isRemoved) this.#changes.record(wrap);
  }

  /** Idempotent. */
  remove(): void {
    if (this.#isRemoved) return;
    this.#isRemoved = true;
    this.#unsubscribe?.();
    this.#changes.release();
  }

  /** Returns whether `db` belongs to a known library. */
  #followDatabase(db: Members): boolean {
    if (isPostgresJs(db)) this.subscribe();
    if (!DATABASE_LIBRARIES.some((follow) => follow(db))) return false;
    // A library can load its driver late.
    if (!this.#followed.has(db)) this.watchDrivers();
    this.#followed.add(db);
    return true;
  }
}

// The supported SQL libraries. Each has a file with a function that recognizes its objects.
import { adapter } from './adapter.js';
import type { Client, Recognize } from './common/client.js';
import { drizzle } from './drizzle.js';
import { knex } from './knex.js';
import { kysely } from './kysely.js';
import { mikroOrm } from './mikro-orm.js';
import { mysql2 } from './mysql2.js';
import { pg } from './pg.js';
import { prisma, refusePrisma8 } from './prisma.js';
import { sequelize } from './sequelize.js';
import { sqlite } from './sqlite.js';
import { typeorm } from './typeorm.js';

/**
 * Returns the `Client` of one of the library's objects, and `undefined` for any other value.
 *
 * @param recognize for a library that wraps the objects of another
 */
type Library = (value: unknown, recognize: Recognize) => Client | undefined;

// Drivers come last, because ORMs have methods of the same names.
const LIBRARIES: readonly Library[] = [
  typeorm,
  prisma,
  refusePrisma8,
  drizzle,
  knex,
  kysely,
  mikroOrm,
  sequelize,
  adapter,
  mysql2,
  pg,
  sqlite,
];

/**
 * Returns `undefined` for a value that belongs to no supported library.
 *
 * @throws LockOptionsError if it belongs to Prisma 8, or lacks a private member that the package needs
 */
export function recognize(value: unknown): Client | undefined {
  for (const library of LIBRARIES) {
    const client = library(value, recognize);
    if (client) return client;
  }
  return undefined;
}

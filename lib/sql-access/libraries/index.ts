// The supported SQL libraries.
import type { Members } from '../../utils/members.js';
import { adapter } from './adapter.js';
import type { Client, Recognize } from './common/client.js';
import { drizzle, isOpenInDrizzle } from './drizzle.js';
import { knex, isOpenInKnex } from './knex.js';
import { kysely, isOpenInKysely } from './kysely.js';
import { mikroOrm, isOpenInMikroOrm } from './mikro-orm.js';
import { mysql2 } from './mysql2.js';
import { pg, isOpenInPg } from './pg.js';
import { prisma, isOpenInPrisma, refusePrisma8 } from './prisma.js';
import { sequelize, isOpenInSequelize } from './sequelize.js';
import { sqlite } from './sqlite.js';
import { typeorm, isOpenInTypeorm } from './typeorm.js';

/** Returns `undefined` for a value of another library. */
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

/** Each receives arbitrary objects, and must not match a mock. */
const OPEN_CHECKS: readonly ((db: Members) => boolean)[] = [
  isOpenInTypeorm,
  isOpenInSequelize,
  isOpenInPrisma,
  isOpenInMikroOrm,
  isOpenInKysely,
  isOpenInKnex,
  isOpenInDrizzle,
  isOpenInPg,
];

export const isOpenSqlTransaction = (db: Members): boolean => OPEN_CHECKS.some((isOpen) => isOpen(db));

/** @throws LockOptionsError for Prisma 8, or a library that lacks a required private member */
export function recognize(value: unknown): Client | undefined {
  for (const library of LIBRARIES) {
    const client = library(value, recognize);
    if (client) return client;
  }
  return undefined;
}

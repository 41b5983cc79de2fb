// The supported SQL libraries.
import { adapter } from './adapter.js';
import type { Client, Recognize } from './common/client.js';
import type { Transactions } from './common/transactions.js';
import { drizzle, drizzleTransactions } from './drizzle.js';
import { knex, knexTransactions } from './knex.js';
import { kysely, kyselyTransactions } from './kysely.js';
import { mikroOrm, mikroOrmTransactions } from './mikro-orm.js';
import { mysql2 } from './mysql2.js';
import { pg, pgTransactions } from './pg.js';
import { prisma, prismaTransactions, refusePrisma8 } from './prisma.js';
import { sequelize, sequelizeTransactions } from './sequelize.js';
import { sqlite } from './sqlite.js';
import { typeorm, typeormTransactions } from './typeorm.js';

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

export const SQL_TRANSACTIONS: readonly Transactions[] = [
  typeormTransactions,
  sequelizeTransactions,
  prismaTransactions,
  mikroOrmTransactions,
  kyselyTransactions,
  knexTransactions,
  drizzleTransactions,
  pgTransactions,
];

/** @throws LockOptionsError for Prisma 8, or a library that lacks a required private member */
export function recognize(value: unknown): Client | undefined {
  for (const library of LIBRARIES) {
    const client = library(value, recognize);
    if (client) return client;
  }
  return undefined;
}

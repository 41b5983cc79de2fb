import { setImmediate } from 'node:timers/promises';
import { types } from 'node:util';
import { LockOptionsError } from '../../core/errors/index.js';
import { hasMethod } from '../../core/options/index.js';
import type { Members } from '../../utils/members.js';
import { section } from '../../utils/pages.js';
import { has, type Client, type Statement } from './common/client.js';
import { callbackOf, hidesSettings, notATransaction, unknownVersion } from './common/unusable.js';

const TESTED_VERSION = '7';

interface Prisma {
  $queryRawUnsafe(sql: string, ...values: unknown[]): unknown;
  $executeRawUnsafe(sql: string, ...values: unknown[]): unknown;
  /** Both are private. No public member names the database or the schema. */
  readonly _activeProvider?: unknown;
  readonly _engineConfig?: { readonly adapter?: { readonly options?: { readonly schema?: string } } };
}

export function prisma(db: unknown): Client | undefined {
  if (!has<Prisma>(db, '$queryRawUnsafe', '$executeRawUnsafe')) return undefined;
  if (db._activeProvider === undefined) throw unknownVersion('Prisma', TESTED_VERSION);
  const isTransaction = !hasMethod(db, '$connect');
  const run = async (method: '$queryRawUnsafe' | '$executeRawUnsafe', { sql, values }: Statement) => {
    // Prisma batches the statements that a transaction sends in one tick, and drops those after one that fails.
    if (isTransaction) await setImmediate();
    return db[method](sql, ...values);
  };
  return {
    name: 'a Prisma client',
    database: db._activeProvider,
    schema: db._engineConfig?.adapter?.options?.schema,
    placeholders: 'native',
    query: (statement) => run('$queryRawUnsafe', statement),
    execute: (statement) => run('$executeRawUnsafe', statement),
    transaction: () =>
      isTransaction
        ? { connection: db, origin: db._engineConfig ?? db, isKnownOpen: true }
        : notATransaction(callbackOf('tx', 'prisma.$transaction')),
    connections: (instead) =>
      hidesSettings(
        db._activeProvider === 'postgresql'
          ? `the pool of its adapter, as in new PrismaPg(pool), or ${instead}`
          : instead,
      ),
  };
}

/** Its client has `query()` and `connect()`, and would otherwise be taken for a pool of pg. */
export function refusePrisma8(db: unknown): undefined {
  if (!hasMethod(db, 'toSql') || !hasMethod((db as { raw?: unknown }).raw, 'sql')) return undefined;
  throw new LockOptionsError(
    'A client or transaction of Prisma 8 cannot be passed directly. Give a store the URL of the database, ' +
      'lockInTransaction() and onceInTransaction() an adapter, and fencedRow() a pool of pg, outside any transaction. ' +
      `See ${section('Prisma', 'guides/sql-libraries.md')}.`,
  );
}

/** A client of Prisma 7 is a Proxy that hides its prototype. */
export const isPrisma7 = (db: object): boolean =>
  types.isProxy(db) && Reflect.get(db, Symbol.toStringTag) === 'PrismaClient';

/** Prisma does not reveal whether it has ended. */
export const isOpenInPrisma = (db: Members): boolean => isPrisma7(db) && !hasMethod(db, '$connect');

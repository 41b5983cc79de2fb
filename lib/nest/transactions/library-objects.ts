// Recognizes the objects of database libraries among an application's providers and arguments, without loading any.
import { types } from 'node:util';
import { hasMethod, isObject } from '../../core/options/index.js';

export type Members = Readonly<Record<string, unknown>>;

/** Whether a value can have members. An instance of Knex is a function. */
export const hasMembers = (value: unknown): value is Members => isObject(value) || typeof value === 'function';

/** A Proxy can fail on any access, as those of nestjs-cls do outside a request. Such a value belongs to no library. */
export function unlessItThrows<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** Returns a field without calling a getter, such as that of a lazy relation. */
export function fieldOf(value: object, name: string): unknown {
  return Object.getOwnPropertyDescriptor(value, name)?.value;
}

/** Reads the prototype, because a deep mock has every member that it is asked for. */
export function inherits(value: object, ...names: readonly string[]): boolean {
  const type = Reflect.getPrototypeOf(value);
  return type !== null && names.every((name) => name in type);
}

export function call(value: Members, method: string): unknown {
  return (value[method] as () => unknown).call(value);
}

export const isKnex = (value: object): boolean =>
  typeof value === 'function' && Object.hasOwn(value, 'transactionProvider') && Object.hasOwn(value, 'queryBuilder');

export const isDrizzle = (value: object): boolean => inherits(value, 'transaction', 'selectDistinct');

export const isKysely = (value: object): boolean => inherits(value, 'executeQuery', 'withoutPlugins');

export const isMikroOrm = (value: object): boolean => inherits(value, 'isInTransaction', 'transactional');

/** A client of Prisma is a Proxy that hides its prototype. */
export const isPrisma = (value: object): boolean =>
  types.isProxy(value) && Reflect.get(value, Symbol.toStringTag) === 'PrismaClient';

export const isMysqlConnection = (value: object): boolean => inherits(value, 'beginTransaction', 'changeUser');

/** Whether an object says that it is an open transaction. Those of Prisma and Drizzle say so forever. */
export function isOpenTransaction(db: unknown): boolean {
  if (!hasMembers(db)) return false;
  if (isKnex(db)) return db['isTransaction'] === true && call(db, 'isCompleted') === false;
  if (isPrisma(db)) return !hasMethod(db, '$connect');
  if (isDrizzle(db)) return inherits(db, 'rollback');
  if (isKysely(db)) return db['isTransaction'] === true && !db['isCommitted'] && !db['isRolledBack'];
  if (isMikroOrm(db)) return call(db, 'isInTransaction') === true;
  // TypeORM: a QueryRunner, and its EntityManager.
  if (inherits(db, 'startTransaction', 'rollbackTransaction')) return db['isTransactionActive'] === true;
  if (inherits(db, 'getRepository', 'withRepository')) return isOpenTransaction(db['queryRunner']);
  // Sequelize.
  if (inherits(db, 'afterCommit', 'rollback')) return db['finished'] === undefined && isObject(db['sequelize']);
  // MongoDB.
  if (inherits(db, 'inTransaction', 'endSession')) return call(db, 'inTransaction') === true;
  // pg.
  return inherits(db, 'getTransactionStatus') && call(db, 'getTransactionStatus') === 'T';
}

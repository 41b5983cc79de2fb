// No library reports the end of the transaction that the current async context is in. So the public methods that begin
// one are wrapped, on the application's own instance.
import type { DiscoveryService } from '@nestjs/core';
import { Transaction } from '../../core/engine/transactions/transaction.js';
import { isObject } from '../../core/options/index.js';
import { isThenable } from '../../utils/thenable.js';
import { expectBegin } from './isolation.js';
import {
  call,
  fieldOf,
  hasMembers,
  inherits,
  isDrizzle,
  isKnex,
  isKysely,
  isMikroOrm,
  isOpenTransaction,
  isPrisma,
  unlessItThrows,
  type Members,
} from './library-objects.js';
import { derive, withCallback, wrap, type Args, type Around } from './method-wrappers.js';

/** Follows the transactions of each library that is a provider, or a field of one, as soon as Nest has created it. */
export function followProviders(discovery: DiscoveryService): void {
  for (const provider of [...discovery.getProviders(), ...discovery.getControllers()]) {
    const followProvider = (): void => unlessItThrows(() => followWithFields(provider.instance));
    followProvider();
    // No lifecycle hook runs in a testing module that is only compiled.
    void provider.settlementSignal?.asPromise().then(followProvider);
  }
}

function followWithFields(instance: unknown): void {
  if (!hasMembers(instance) || follow(instance) || Symbol.iterator in instance) return;
  for (const field of Object.keys(instance).map((name) => fieldOf(instance, name)))
    if (hasMembers(field)) unlessItThrows(() => follow(field));
}

/** Returns whether `db` belongs to a known library. */
function follow(db: Members): boolean {
  if (inherits(db, 'withTransaction', 'withoutTransaction', 'isTransactionActive')) followNestjsCls(db);
  else if (inherits(db, 'createQueryRunner', 'createEntityManager')) followTypeorm(db);
  else if (inherits(db, 'getQueryInterface', 'authenticate')) followSequelize(db);
  else if (inherits(db, 'startSession', 'useDb') || inherits(db, 'startSession', 'withSession')) followMongodb(db);
  else if (isPrisma(db)) followPrisma(db);
  else if (isMikroOrm(db)) followMikroOrm(db);
  else if (isKysely(db)) followKysely(db);
  else if (isKnex(db) || isDrizzle(db) || isPrisma8(db)) wrap(db, ['transaction'], begins());
  else return isDrizzle(Object(fieldOf(db, '$primary')) as object) && follow(db['$primary'] as Members);
  return true;
}

const isPrisma8 = (db: Members): boolean => ['transaction', 'toSql', 'raw'].every((name) => fieldOf(db, name));

/** Covers the adapters of nestjs-cls for other libraries. */
function followNestjsCls(host: Members): void {
  wrap(host, ['withTransaction'], (method, args) => {
    const propagation = typeof args[0] === 'string' ? args[0] : 'REQUIRED';
    const isNew = ['REQUIRED', 'NESTED'].includes(propagation) && call(host, 'isTransactionActive') === false;
    return isNew || propagation === 'REQUIRES_NEW' ? runAsTransaction(method, args) : method(args);
  });
}

/** `dataSource.transaction()` and typeorm-transactional both call the method of the manager. */
function followTypeorm(source: Members): void {
  // TypeORM 0.3, whose drivers lack this list, ignores the option.
  const hasDefault = () => (source['driver'] as Members)['supportedIsolationLevels'] !== undefined;
  const begin = begins(() => (hasDefault() ? isolationLevelIn([source['options']]) : undefined));
  const followManager = (manager: unknown): void => wrap(manager, ['transaction'], begin);
  followManager(source['manager']);
  derive(source, ['createEntityManager'], followManager);
  derive(source, ['createQueryRunner'], (runner) => wrap(runner, ['startTransaction'], begin));
}

function followSequelize(sequelize: Members): void {
  const begin = begins(() => isolationLevelIn([sequelize['options']]));
  wrap(sequelize, ['transaction'], begin);
}

/** Each extended client inherits the wrapper, and so does the client of a transaction. */
function followPrisma(client: Members): void {
  const config = client['_engineConfig'] as Members | undefined;
  const begin = begins(() => isolationLevelIn([config?.['transactionOptions']]));
  wrap(client['_originalClient'], ['$transaction'], begin);
}

/** The forks of an `EntityManager` share its connection. */
function followMikroOrm(em: Members): void {
  wrap(call(em, 'getConnection'), ['transactional', 'begin'], begins());
}

const KYSELY_COPIES = 'withSchema withPlugin withoutPlugins withTables $extendTables $pickTables $omitTables'.split(
  ' ',
);

function followKysely(db: unknown): void {
  const followBuilder = (builder: unknown, level?: unknown): void => {
    const begin = begins(() => level);
    wrap(builder, ['execute'], begin);
    derive(builder, ['setIsolationLevel'], (next, [given]) => followBuilder(next, given));
    derive(builder, ['setAccessMode'], (next) => followBuilder(next, level));
  };
  derive(db, ['transaction', 'startTransaction'], (builder) => followBuilder(builder));
  derive(db, KYSELY_COPIES, followKysely);
  const onConnection: Around = (method, args) =>
    method(
      withCallback(args, (callback, [single]) => {
        followKysely(single);
        return callback();
      }),
    );
  derive(db, ['connection'], (builder) => wrap(builder, ['execute'], onConnection));
}

/** For a connection of Mongoose, whose `transaction()` also starts a session, and for a `MongoClient`. */
function followMongodb(connection: unknown): void {
  const followSession = (session: unknown): void =>
    wrap(session, ['withTransaction'], (method, args) => runAsTransaction(method, args));
  derive(connection, ['startSession'], followSession);
  derive(connection, ['useDb', 'getClient'], followMongodb);
}

/**
 * Wraps a method that begins an SQL transaction. Without a callback, the application commits by itself, and only
 * `keepLocks()` can keep its locks.
 *
 * @param defaultLevel returns the isolation level that the library sets unless the call has one
 */
function begins(defaultLevel?: () => unknown): Around {
  return (method, args, self) => {
    const options = args.find(isObject);
    // It is a savepoint, and so a part of that transaction. Sequelize and MikroORM name the transaction in an option.
    if ([self, options?.['transaction'], options?.['ctx']].some(isOpenTransaction)) return method(args);
    const level = args.find((arg) => typeof arg === 'string') ?? isolationLevelIn(args) ?? defaultLevel?.();
    if (args.some((arg) => typeof arg === 'function')) return runAsTransaction(method, args, level);
    const noteBegin = expectBegin(level);
    const begun = method(args);
    if (noteBegin === undefined || !isThenable(begun)) return begun;
    return begun.then((tx) => {
      // A QueryRunner is its own transaction.
      noteBegin(tx ?? self);
      return tx;
    });
  };
}

function isolationLevelIn(options: Args): unknown {
  return options.find(isObject)?.['isolationLevel'];
}

/** Calls a method that runs a callback among its arguments in a transaction. */
function runAsTransaction(method: (args: Args) => unknown, args: Args, level?: unknown): unknown {
  return Transaction.run((transaction) => {
    const noteBegin = expectBegin(level);
    return method(
      withCallback(args, (callback, [tx]) => {
        noteBegin?.(tx);
        return transaction.runCallback(callback);
      }),
    );
  });
}

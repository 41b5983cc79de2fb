import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Injectable, UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { createObserveModule } from '@nestjs/observe';
import type { TestingModule } from '@nestjs/testing';
import * as mysqlCore from 'drizzle-orm/mysql-core';
import * as pgCore from 'drizzle-orm/pg-core';
import { randomUUID } from 'node:crypto';
import { lastValueFrom, of } from 'rxjs';
import type { Sequelize } from 'sequelize';
import { DataSource } from 'typeorm';
import { IdempotencyService } from '../../../lib/idempotency/index.js';
import { DistributedLock, keepLocks, LockKey, LockService } from '../../../lib/index.js';
import { lockInTransaction, type SqlClient } from '../../../lib/transaction/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { stack } from '../../support/nest/application.js';
import { withInterceptors } from '../../support/nest/with-interceptors.js';
import { Accounts, compileBank, ONCE, race, sqlLedger } from '../../support/nest/withdrawals.js';
import { LIBRARIES, type Address, type Opened, type RunSql } from '../../support/orms/libraries.mjs';
import { ORMS, ormsAmong, type IsolationLevel } from '../../support/orms/transactions.mjs';
import { nextTurn } from '../../support/time.js';

const { ClsModule } = await import('nestjs-cls');
const cls = await import('@nestjs-cls/transactional');
const { TransactionalAdapterTypeOrm } = await import('@nestjs-cls/transactional-adapter-typeorm');
const typeormTransactional = await import('typeorm-transactional');

const UNFOLLOWED = /keepLocks\(\(\) => …\)(?!.*lockInTransaction).*ignoreTransaction/;
const OLD_SNAPSHOT = /REPEATABLE READ.*READ COMMITTED/;
const COMMITTED = 'READ COMMITTED';

type Dialect = 'postgres' | 'mysql';

/** Defines the tests of a store's locks in the transactions of every library. It needs the table `counter`. */
export function keptLocks(dialect: Dialect, address: () => Address, names: readonly string[]): void {
  const ledgerOf = sqlLedger(address);
  const open = (name: string) => LIBRARIES[dialect][name]!(address());

  describe.each(ormsAmong(names))('a lock in a transaction of $name', ({ name, orm }) => {
    let library: Opened;
    let app: TestingModule;
    let accounts: Accounts;
    const transaction = <T>(level: IsolationLevel | undefined, body: (tx: object) => Promise<T>) =>
      orm.transaction(library.db, level, body);
    const isHeld = async (id: string) => (await app.get(LockService).inspect(`account:${id}`)) !== undefined;

    beforeAll(async () => {
      library = await open(name);
      const database = { provide: 'db', useFactory: () => nextTurn().then(() => ({ client: library.db })) };
      app = await compileBank(ledgerOf(orm.query), { providers: [database] });
      accounts = app.get(Accounts);
    });
    afterAll(() => app.close().then(() => library.close()));

    const withdrawals = (level: IsolationLevel | undefined, method: 'withdraw' | 'withdrawIgnoring' = 'withdraw') =>
      race(app, (id, beforeCommit) =>
        transaction(level, async (tx) => {
          await accounts.ledger.count(tx, id);
          const outcome = await accounts[method](tx, id);
          await beforeCommit();
          return outcome;
        }),
      );

    it('lasts until the commit', async () => {
      expect(await withdrawals(dialect === 'mysql' ? COMMITTED : undefined)).toEqual(ONCE);
    });

    it('control: with ignoreTransaction, both withdrawals are paid', async () => {
      expect(await withdrawals(undefined, 'withdrawIgnoring')).toEqual(['paid', 'paid']);
    });

    it.each(dialect === 'mysql' ? [undefined, 'REPEATABLE READ' as const] : ['REPEATABLE READ' as const])(
      'is refused at the level %s',
      async (level) => {
        await expect(withdrawals(level)).rejects.toThrow(OLD_SNAPSHOT);
      },
    );

    it('serves further calls for its key, and is free after a rollback', async () => {
      const id = randomUUID();
      const rolledBack = transaction(COMMITTED, async (tx) => {
        const withdraw = () => accounts.withdraw(tx, id);
        throw new Error([...(await Promise.all([withdraw(), withdraw()])), await withdraw()].join());
      });
      await expect(rolledBack).rejects.toThrow('paid,Insufficient funds,Insufficient funds');
      expect(await isHeld(id)).toBe(false);
      expect(await transaction(COMMITTED, (tx) => accounts.withdraw(tx, id))).toBe('paid');
    });

    it('refuses an idempotent call, and leaves no record', async () => {
      const id = randomUUID();
      const run = () => app.get(IdempotencyService).run(id, () => 'ran');
      await expect(transaction(undefined, (tx) => accounts.withdrawOnce(tx, id))).rejects.toThrow(
        'onceInTransaction()',
      );
      await expect(transaction(undefined, run)).rejects.toThrow('onceInTransaction()');
      expect(await run()).toBe('ran');
    });

    it('is refused if the library is no provider', async () => {
      const other = await open(name);
      const call = orm.transaction(other.db, COMMITTED, (tx) => accounts.withdraw(tx, randomUUID()));
      await expect(call.finally(() => other.close())).rejects.toThrow(UNFOLLOWED);
    });

    it("lasts until the commit behind the Proxy of Nest's instrument option, which binds each method", async () => {
      const other = await open(name);
      const { instanceDecorator } = createObserveModule().ObserveInstrument!;
      const db = instanceDecorator(other.db);
      const providers = [db, instanceDecorator({ db })].map((useValue, index) => ({ provide: `db${index}`, useValue }));
      const instrumented = await (await compileBank(ledgerOf(orm.query), { providers })).init();
      const withdraw = (tx: object, id: string) => instrumented.get(Accounts).withdraw(tx, id);
      const inSavepoint = name.includes('prepared') ? undefined : orm.savepoint;
      const id = randomUUID();
      try {
        const checkout = (id: string, beforeCommit: () => Promise<void>) =>
          orm.transaction(db, COMMITTED, (tx) => withdraw(tx, id).finally(beforeCommit));
        expect(await race(instrumented, checkout)).toEqual(ONCE);
        const rolledBack = orm.transaction(db, COMMITTED, async (tx) => {
          throw new Error(await (inSavepoint?.(db, tx, (inner) => withdraw(inner, id)) ?? withdraw(tx, id)));
        });
        await expect(rolledBack).rejects.toThrow('paid');
        expect(await orm.transaction(db, COMMITTED, (tx) => withdraw(tx, id))).toBe('paid');
      } finally {
        await instrumented.close().then(() => other.close());
      }
    });

    const { savepoint, begin } = orm;
    // MySQL cannot prepare SAVEPOINT.
    if (savepoint && !name.includes('prepared')) {
      it('outlasts a savepoint, which has the level of its transaction', async () => {
        const outcomes = await race(app, (id, beforeCommit) =>
          transaction(COMMITTED, async (tx) => {
            const outcome = await savepoint(library.db, tx, (inner) => accounts.withdraw(inner, id));
            await beforeCommit();
            return outcome;
          }),
        );
        expect(outcomes).toEqual(ONCE);
      });
    }

    if (begin) {
      const manually = async <T>(level: IsolationLevel | undefined, body: (tx: object) => Promise<T>): Promise<T> => {
        const begun = await begin(library.db, level);
        return body(begun.tx).finally(() => begun.commit());
      };

      it('that was begun manually is refused, as is an idempotent call', async () => {
        await expect(manually(COMMITTED, (tx) => accounts.withdraw(tx, 'a'))).rejects.toThrow(UNFOLLOWED);
        await expect(manually(COMMITTED, (tx) => accounts.withdraw({ tx }, 'a'))).rejects.toThrow(UNFOLLOWED);
        await expect(manually(COMMITTED, (tx) => accounts.withdrawOnce(tx, 'a'))).rejects.toThrow('onceInTransaction');
        expect(await manually(undefined, (tx) => accounts.withdrawIgnoring(tx, randomUUID()))).toBe('paid');
      });

      it('that was begun manually lasts until its commit in keepLocks(), but not at REPEATABLE READ', async () => {
        const withdrawals = (level: IsolationLevel | undefined) =>
          race(app, (id, beforeCommit) =>
            keepLocks(() => manually(level, (tx) => accounts.withdraw(tx, id).finally(beforeCommit))),
          );
        expect(await withdrawals(COMMITTED)).toEqual(ONCE);
        const level = dialect === 'mysql' ? undefined : 'REPEATABLE READ';
        await expect(keepLocks(() => manually(level, (tx) => accounts.withdraw(tx, 'a')))).rejects.toThrow(
          OLD_SNAPSHOT,
        );
      });
    }

    it('is not refused if it precedes the transaction, whatever the level', async () => {
      const [locks, id] = [app.get(LockService), randomUUID()];
      const inner = (tx: object) => locks.withLock(id, { reentrant: true }, () => accounts.unlocked(tx, id));
      expect(await locks.withLock(id, () => transaction('REPEATABLE READ', inner))).toBe('paid');
    });

    it('is not refused as a reader or a permit, whatever the level', async () => {
      const locks = app.get(LockService);
      const calls = () =>
        Promise.all(
          [{ mode: 'shared' as const }, { permits: 2 }].map((options, index) =>
            locks.withLock(String(index), options, () => 'ran'),
          ),
        );
      expect(await transaction('REPEATABLE READ', calls)).toEqual(['ran', 'ran']);
    });

    if (dialect === 'mysql' && !name.includes('prepared')) {
      it.each([
        [COMMITTED, 'Insufficient funds'],
        [undefined, expect.stringMatching(OLD_SNAPSHOT)],
      ] as const)('lockInTransaction() at the level %s never reads an old snapshot', async (level, outcome) => {
        const id = randomUUID();
        const withdraw = (tx: object) => lockInTransaction(tx as SqlClient, id).then(() => accounts.unlocked(tx, id));
        const late = transaction(level, async (tx) => {
          await accounts.ledger.count(tx, id);
          await transaction(level, withdraw);
          return withdraw(tx).catch(String);
        });
        expect(await late).toEqual(outcome);
      });
    }
  });

  describe('a lock', () => {
    const cleanUps = useCleanUps();
    async function opened<Db>(name: string): Promise<Opened & { db: Db }> {
      const library = await open(name);
      cleanUps.push(() => library.close());
      return library as Opened & { db: Db };
    }
    async function start(...args: Parameters<typeof compileBank>): Promise<TestingModule> {
      const app = await compileBank(...args);
      cleanUps.push(() => app.close());
      return app.init();
    }
    const provide = (db: unknown) => ({ providers: [{ provide: 'db', useValue: db }] });

    it.each(dialect === 'mysql' ? ['mysql2/promise', 'mysql2 with callbacks'] : ['pg'])(
      'is refused on a connection of %s after BEGIN, unless that is in keepLocks()',
      async (name) => {
        const library = await opened(name);
        const queries = new WeakMap<object, RunSql>();
        const app = await start(
          ledgerOf((tx: object, text) => queries.get(tx)?.(text) ?? Promise.resolve([])),
          {},
        );
        const accounts = app.get(Accounts);
        const checkout = (id: string, beforeCommit?: () => Promise<void>) =>
          library.transaction((tx, sql) => (queries.set(tx, sql), accounts.withdraw(tx, id).finally(beforeCommit)));
        await expect(checkout('a')).rejects.toThrow(UNFOLLOWED);
        await expect(library.transaction((client) => accounts.withdraw({ client }, 'a'))).rejects.toThrow(UNFOLLOWED);
        // No read precedes the lock, so the claim is harmless.
        const options = dialect === 'mysql' ? ({ isolationLevel: COMMITTED } as const) : {};
        expect(await race(app, (id, beforeCommit) => keepLocks(() => checkout(id, beforeCommit), options))).toEqual(
          ONCE,
        );
        const atRepeatableRead = () =>
          library.transaction(async (tx, sql) => {
            if (dialect === 'postgres') await sql('SET TRANSACTION ISOLATION LEVEL REPEATABLE READ');
            return accounts.withdraw(tx, 'a');
          });
        await expect(keepLocks(atRepeatableRead)).rejects.toThrow(OLD_SNAPSHOT);
        for (const idle of [library.db, ...library.notTransactions!])
          expect(await accounts.withdraw(idle, 'a')).toBe('paid');
      },
    );

    it('is refused with a QueryRunner or its repository only while its transaction is open', async () => {
      const { db } = await opened<DataSource>('TypeORM');
      const accounts = (
        await start(
          ledgerOf(async () => []),
          provide(db),
        )
      ).get(Accounts);
      const runner = db.createQueryRunner();
      cleanUps.push(() => runner.release());
      await runner.startTransaction();
      for (const tx of [runner, runner.manager.getRepository('account')])
        await expect(accounts.withdraw(tx, 'a')).rejects.toThrow(UNFOLLOWED);
      await runner.commitTransaction();
      for (const tx of [runner, db, db.manager]) expect(await accounts.withdraw(tx, 'a')).toBe('paid');
    });

    it("follows the default level of TypeORM, and of the server's session", async () => {
      const [stock, other] = dialect === 'mysql' ? ['REPEATABLE READ', COMMITTED] : [COMMITTED, 'REPEATABLE READ'];
      const outcomeAt = (level: string) => (level === COMMITTED ? 'ran' : expect.stringMatching(OLD_SNAPSHOT));
      const { db: configured } = await opened<DataSource>('TypeORM');
      const single = await LIBRARIES[dialect]['TypeORM']!({ ...address(), connections: 1 });
      cleanUps.push(() => single.close());
      const changed = single.db as DataSource;
      const locks = (
        await start(
          ledgerOf(async () => []),
          provide({ configured, changed }),
        )
      ).get(LockService);
      const lockIn = (db: DataSource) => db.transaction(() => locks.withLock('a', () => 'ran')).catch(String);

      expect(await lockIn(configured)).toEqual(outcomeAt(stock));
      configured.setOptions({ isolationLevel: other } as object);
      expect(await lockIn(configured)).toEqual(outcomeAt(other));
      expect(await lockIn(changed)).toEqual(outcomeAt(stock));
      await changed.query(
        `SET SESSION ${dialect === 'mysql' ? '' : 'CHARACTERISTICS AS '}TRANSACTION ISOLATION LEVEL ${other}`,
      );
      expect(await lockIn(changed)).toEqual(outcomeAt(other));
    });

    it('does not trust a default level that TypeORM ignores before version 1', async () => {
      const { db } = await opened<DataSource>('TypeORM');
      const app = await start(
        ledgerOf(async () => []),
        provide(db),
      );
      const level = dialect === 'mysql' ? COMMITTED : 'REPEATABLE READ';
      // The driver of TypeORM 0.3 neither has this list, nor applies the option.
      const supported: unknown = Reflect.get(db.driver, 'supportedIsolationLevels');
      expect(supported).toContain(level);
      Object.assign(db.driver, { supportedIsolationLevels: undefined });
      const runner = db.createQueryRunner();
      cleanUps.push(() => runner.release());
      Object.assign(runner, { dataSource: Object.create(db, { options: { value: { ...db.options } } }) as unknown });
      db.setOptions({ isolationLevel: level } as object);
      const outcome = await runner.manager.transaction((tx) => app.get(Accounts).withdraw(tx, 'a')).catch(String);
      expect(outcome).toEqual(dialect === 'mysql' ? expect.stringMatching(OLD_SNAPSHOT) : 'paid');
    });

    it.each(['createEntityManager()', 'a QueryRunner'])('lasts until the commit of the manager of %s', async (kind) => {
      const { db } = await opened<DataSource>('TypeORM');
      const app = await start(ledgerOf(ORMS['TypeORM']!.query), provide(db));
      const checkout = (id: string, beforeCommit: () => Promise<void>) => {
        const runner = kind === 'a QueryRunner' ? db.createQueryRunner() : undefined;
        return (runner?.manager ?? db.createEntityManager())
          .transaction(COMMITTED, (tx) => app.get(Accounts).withdraw(tx, id).finally(beforeCommit))
          .finally(() => runner?.release());
      };
      expect(await race(app, checkout)).toEqual(ONCE);
    });

    it.each([
      [COMMITTED, 'ran'],
      ['REPEATABLE READ', expect.stringMatching(OLD_SNAPSHOT)],
    ] as const)('of a handler sees that its interceptor has manually begun %s', async (level, outcome) => {
      const { db } = await opened<DataSource>('TypeORM');
      const interceptor: NestInterceptor = {
        async intercept(_, next) {
          const begun = await ORMS['TypeORM']!.begin!(db, level);
          return of(await lastValueFrom(next.handle()).finally(() => begun.commit()));
        },
      };
      @Injectable()
      class Handlers {
        @UseInterceptors(interceptor)
        @DistributedLock('a')
        async handle(): Promise<string> {
          return 'ran';
        }
      }
      const app = await start(
        ledgerOf(async () => []),
        { providers: [Handlers, ...provide(db).providers] },
      );
      const handle = withInterceptors(app, Handlers);
      expect(await (handle() as Promise<unknown>).catch(String)).toEqual(outcome);
    });

    it('follows the default level of Sequelize and Prisma', async () => {
      const level = dialect === 'mysql' ? COMMITTED : 'REPEATABLE READ';
      const sequelize = await opened<{ options: object }>(names.find((each) => each.includes('Sequelize'))!);
      const prisma = await opened<{ _engineConfig: { transactionOptions: object } }>('Prisma');
      const app = await start(
        ledgerOf(async () => []),
        provide({ sequelize: sequelize.db, prisma: prisma.db }),
      );
      // The constructor's options are still kept there.
      expect(prisma.db._engineConfig.transactionOptions).toMatchObject({ maxWait: 20_000 });
      Object.assign(prisma.db._engineConfig.transactionOptions, {
        isolationLevel: dialect === 'mysql' ? 'ReadCommitted' : 'RepeatableRead',
      });
      Object.assign(sequelize.db.options, { isolationLevel: level });
      for (const library of [sequelize, prisma]) {
        const outcome = await library.transaction((tx) => app.get(Accounts).withdraw(tx, 'a')).catch(String);
        expect(outcome).toEqual(level === COMMITTED ? 'paid' : expect.stringMatching(OLD_SNAPSHOT));
      }
    });

    it('lasts until the commit of a Prisma client that is extended after the start-up', async () => {
      const { db } = await opened<{ $extends(extension: object): unknown }>('Prisma');
      const app = await start(ledgerOf(ORMS['Prisma']!.query), provide(db));
      const checkout = (id: string, beforeCommit: () => Promise<void>) =>
        ORMS['Prisma']!.transaction(db.$extends({}), COMMITTED, (tx) =>
          app.get(Accounts).withdraw(tx, id).finally(beforeCommit),
        );
      expect(await race(app, checkout)).toEqual(ONCE);
    });

    it('lasts until the commit of a Drizzle database with replicas', async () => {
      const { db: primary } = await opened<never>('Drizzle');
      const db: unknown =
        dialect === 'mysql' ? mysqlCore.withReplicas(primary, [primary]) : pgCore.withReplicas(primary, [primary]);
      const app = await start(ledgerOf(ORMS['Drizzle']!.query), provide({ db }));
      const checkout = (id: string, beforeCommit: () => Promise<void>) =>
        ORMS['Drizzle']!.transaction(db, COMMITTED, (tx) => app.get(Accounts).withdraw(tx, id).finally(beforeCommit));
      expect(await race(app, checkout)).toEqual(ONCE);
    });

    it('is lent to an after-commit hook, in which an idempotent call is allowed', async () => {
      const name = names.find((each) => each.includes('Sequelize'))!;
      const { db } = await opened<Sequelize>(name);
      const app = await start(
        ledgerOf(async () => []),
        provide(db),
        { wait: '1s' },
      );
      const accounts = app.get(Accounts);
      const outcomes: string[] = [];
      await db.transaction({ isolationLevel: COMMITTED as never }, async (tx) => {
        tx.afterCommit(
          async () => void outcomes.push(await accounts.withdraw(tx, 'a'), await accounts.withdrawOnce(tx, 'a')),
        );
        outcomes.push(await accounts.withdraw(tx, 'a'));
      });
      expect(outcomes).toEqual(['paid', 'paid', 'paid']);
    });

    it('makes a transaction that was begun in the background wait for the commit', async () => {
      const { db } = await opened<DataSource>('TypeORM');
      const accounts = (await start(ledgerOf(ORMS['TypeORM']!.query), provide(db))).get(Accounts);
      const id = randomUUID();
      let background: Promise<string> | undefined;
      await db.transaction(COMMITTED, async (manager) => {
        await accounts.withdraw(manager, id);
        const commit = manager.queryRunner!.commitTransaction.bind(manager.queryRunner);
        const inner = new Promise<void>((resolve) => {
          background = db.transaction(COMMITTED, (other) => {
            setTimeout(resolve, 50);
            return accounts.withdraw(other, id);
          });
        });
        manager.queryRunner!.commitTransaction = () => inner.then(commit);
      });
      expect(await background).toBe('Insufficient funds');
    });

    /** Each returns the application's set-up, a `@Transactional()`, and the manager of the current transaction. */
    const DECORATORS = {
      'nestjs-cls': (db: DataSource) => withCls(db, new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource })),
      'nestjs-cls with an adapter of its own': (db: DataSource) =>
        withCls(db, {
          connectionToken: DataSource,
          optionsFactory: () => ({
            getFallbackInstance: () => db.manager,
            async wrapWithTransaction(_: unknown, body: () => Promise<unknown>, setTx: (tx: object) => void) {
              const begun = await ORMS['TypeORM']!.begin!(db, COMMITTED);
              setTx(begun.tx);
              return body().finally(() => begun.commit());
            },
          }),
        }),
      'typeorm-transactional': (db: DataSource) => {
        const { addTransactionalDataSource, deleteDataSourceByName, IsolationLevel, StorageDriver } =
          typeormTransactional;
        typeormTransactional.initializeTransactionalContext({ storageDriver: StorageDriver.AUTO });
        addTransactionalDataSource(db);
        cleanUps.push(() => deleteDataSourceByName('default'));
        const transactional = typeormTransactional.Transactional({ isolationLevel: IsolationLevel.READ_COMMITTED });
        return { imports: [], transactional, manager: () => db.manager };
      },
    };
    function withCls(db: DataSource, adapter: object) {
      const providers = [{ provide: DataSource, useValue: db }];
      const database = { module: class {}, global: true, providers, exports: [DataSource] };
      const plugin = new cls.ClsPluginTransactional({ adapter: adapter as never });
      return {
        imports: [database, ClsModule.forRoot({ plugins: [plugin] })],
        transactional: cls.Transactional({ isolationLevel: COMMITTED } as never) as MethodDecorator,
        manager: () => cls.TransactionHost.getInstance().tx as object,
      };
    }

    it.each([
      ['REQUIRED', 'Insufficient funds'],
      ['NESTED', 'Insufficient funds'],
      ['REQUIRES_NEW', expect.stringContaining('The transaction of its caller keeps the key')],
      ['NOT_SUPPORTED', expect.stringContaining('The transaction of its caller keeps the key')],
    ])('is lent under the propagation %s of nestjs-cls only to the same transaction', async (propagation, outcome) => {
      const { db } = await opened<DataSource>('TypeORM');
      const { imports, manager } = DECORATORS['nestjs-cls'](db);
      const app = await start(ledgerOf(ORMS['TypeORM']!.query), { imports }, { wait: '50ms' });
      const [host, id, options] = [cls.TransactionHost.getInstance(), randomUUID(), { isolationLevel: COMMITTED }];
      const withdraw = () => app.get(Accounts).withdraw(manager(), id);
      const again = () => host.withTransaction(propagation as never, options as never, withdraw).catch(String);
      expect(await host.withTransaction(options as never, () => withdraw().then(again))).toEqual(outcome);
    });

    describe.each(Object.entries(DECORATORS))('with @Transactional() of %s', (_, setUp) => {
      it.each(['alone', 'above', 'below'])('on the caller lasts until the commit, if the lock is %s', async (order) => {
        const { db } = await opened<DataSource>('TypeORM');
        const { imports, transactional, manager } = setUp(db);
        const lock = DistributedLock('account:<id>');
        const decorators = { alone: [lock], above: [lock, transactional], below: [transactional, lock] }[order]!;

        @Injectable()
        class Shop {
          constructor(private readonly accounts: Accounts) {}

          @transactional
          checkout(id: string, beforeCommit: () => Promise<void>): Promise<string> {
            return this.withdraw(id).finally(beforeCommit);
          }

          @stack(...decorators)
          withdraw(@LockKey('id') id: string): Promise<string> {
            return this.accounts.unlocked(manager(), id);
          }
        }
        const providers = [Shop, ...provide(db).providers];
        const app = await start(ledgerOf(ORMS['TypeORM']!.query), { imports, providers });
        const shop = app.get(Shop);
        expect(await race(app, (id, beforeCommit) => shop.checkout(id, beforeCommit))).toEqual(ONCE);
        if (order === 'alone') return;
        const id = randomUUID();
        const outcomes = await Promise.all(Array.from({ length: 5 }, () => shop.withdraw(id)));
        expect(outcomes.filter((outcome) => outcome === 'paid')).toHaveLength(1);
      });
    });
  });
}

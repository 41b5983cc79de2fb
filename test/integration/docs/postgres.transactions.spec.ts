// Runs the forms of the pages on transactions and their interceptors under contention. The traps serve as controls.
import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { EntitySchema, MikroORM, RequestContext } from '@mikro-orm/postgresql';
import * as common from '@nestjs/common';
import { APP_INTERCEPTOR } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { DistributedLock, keepLocks, lockKey, LockModule, LockService } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import { lockInTransaction } from 'nestjs-distributed-lock/transaction';
import pg from 'pg';
import { concatMap, defer, finalize, lastValueFrom, map, pipe, tap, type OperatorFunction } from 'rxjs';
import request from 'supertest';
import { DataSource, type EntityManager } from 'typeorm';
import { useCleanUps } from '../../support/clean-ups.js';
import { examples, exampleWith, runnable } from '../../support/documentation.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { sharedPostgres } from '../../../tools/servers/postgres-server.js';
import { until } from '../../support/time.js';

const { ClsModule } = await import('nestjs-cls');
const { ClsPluginTransactional, Transactional, TransactionHost } = await import('@nestjs-cls/transactional');
const { TransactionalAdapterTypeOrm } = await import('@nestjs-cls/transactional-adapter-typeorm');

const PAGES = ['docs/guides/transactions.md', 'docs/reference/transaction-interceptors.md'];
const POOL_SIZE = 3;
/** The balance covers one withdrawal. */
const AMOUNT = 60;
const ONCE = ['paid', 'Insufficient funds'];
const TWICE = ['paid', 'paid'];

const Account = new EntitySchema<{ id: number; balance: number }>({
  name: 'Account',
  properties: { id: { type: 'number', primary: true }, balance: { type: 'number' } },
});
const cleanUps = useCleanUps();
const closers: (() => unknown)[] = [];
let admin: pg.Client;
let dataSource: DataSource;
let orm: MikroORM;
let locks: LockService | undefined;

beforeAll(async () => {
  const server = await sharedPostgres();
  const setUp = new pg.Pool({ connectionString: server.url });
  closers.push(server.stop, () => setUp.end());
  // Advisory locks and the list of sessions are per database.
  await setUp.query('DROP DATABASE IF EXISTS transactions');
  await setUp.query('CREATE DATABASE transactions');
  const url = Object.assign(new URL(server.url), { pathname: '/transactions' }).href;
  admin = new pg.Client(url);
  await admin.connect();
  closers.push(() => admin.end());
  // The trigger suspends a commit while `admin` holds advisory lock 1.
  await admin.query(`CREATE TABLE account (id int PRIMARY KEY, balance int);
    CREATE FUNCTION gate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END';
    CREATE CONSTRAINT TRIGGER gate AFTER UPDATE ON account INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION gate()`);
  dataSource = await new DataSource({ type: 'postgres', url, poolSize: POOL_SIZE }).initialize();
  closers.push(() => dataSource.destroy());
  orm = await MikroORM.init({ clientUrl: url, entities: [Account] });
  closers.push(() => orm.close());
}, 90_000);
beforeEach(async () => {
  locks = undefined;
  await admin.query('TRUNCATE account; INSERT INTO account VALUES (1, 100)');
});
afterAll(async () => {
  for (const close of closers.reverse()) await close();
});

type Edit = (code: string) => string;

/** Returns the class of the first example that contains `text`, or a class with its method. */
function load(text: string, edit: Edit = (code) => code, given: object = {}): Promise<common.Type> {
  const example = examples('ts').find(({ file, code }) => PAGES.includes(file) && code.includes(text))!;
  return classOf(edit(example.code), given, example);
}

/** Returns the class that `code` exports, or a class with its method. @param place where it stands, for errors */
async function classOf(code: string, given: object = {}, place = { file: 'a fixture', line: 1 }): Promise<common.Type> {
  const scope = {
    ...{ ...common, defer, lastValueFrom, DataSource, Transactional, Account },
    ...{ DistributedLock, ...given },
    // A busy machine must not turn a wait into a timeout.
    lockInTransaction: (tx: EntityManager, key: string) => lockInTransaction(tx, key, { wait: '1m' }),
  };
  const made = runnable({ ...place, language: 'ts', info: '', code }, scope);
  if (!code.includes('export ')) return made as common.Type;
  return Object.values(await (made as () => Promise<Record<string, common.Type>>)())[0]!;
}

async function start({ imports = [], ...metadata }: common.ModuleMetadata = {}): Promise<common.INestApplication> {
  const providers = [{ provide: DataSource, useValue: dataSource }];
  const database = { module: class {}, global: true, providers, exports: [DataSource] };
  const lockModule = LockModule.forRoot({ store: memoryStore(), wait: '1m' });
  const builder = Test.createTestingModule({ imports: [database, lockModule, ...imports], ...metadata });
  const app = (await builder.setLogger(silent).compile()).createNestApplication();
  cleanUps.push(() => app.close());
  await app.listen(0, '127.0.0.1');
  locks = app.get(LockService);
  return app;
}

async function sessions(condition: string): Promise<number> {
  const { rows } = await admin.query(`SELECT FROM pg_stat_activity WHERE datname = current_database()
    AND backend_type = 'client backend' AND pid <> pg_backend_pid() AND ${condition}`);
  return rows.length;
}

async function waiters(): Promise<number> {
  const inStore = (await locks?.inspect('account:1'))?.localWaiters ?? 0;
  return inStore + (await sessions("wait_event_type = 'Lock'"));
}

/** Suspends the first call in its commit, and lets each other call run until it waits, in the store or the database. */
async function race(calls: readonly (() => Promise<unknown>)[]): Promise<{ outcomes: string[]; connections: number }> {
  const outcomes: Promise<string>[] = [];
  let connections: number;
  await admin.query('SELECT pg_advisory_lock(1)');
  try {
    for (const call of calls) {
      outcomes.push(
        call().then(
          () => 'paid',
          (error: unknown) => (error as Error).message,
        ),
      );
      await until(async () => (await waiters()) === outcomes.length);
    }
    connections = await sessions('xact_start IS NOT NULL');
  } finally {
    await admin.query('SELECT pg_advisory_unlock(1)');
  }
  return { outcomes: await Promise.all(outcomes), connections };
}

const twoCalls = async (call: () => Promise<unknown>) => (await race([call, call])).outcomes;
const connectionsOf = async (call: () => Promise<unknown>) =>
  (await race(Array.from({ length: POOL_SIZE }, () => call))).connections;

const accounts = new (await load('withdraw(manager: EntityManager'))();
const unlocked = new (await load('withdraw(manager: EntityManager', (code) =>
  code.replace(/await lockInTransaction.*/, ''),
))();

describe('the two forms', () => {
  async function lockThenBegin(): Promise<() => Promise<unknown>> {
    const AccountService = await load('class AccountService');
    const app = await start({ providers: [AccountService] });
    return () => app.get(AccountService).withdraw(1, AMOUNT);
  }
  const inTransaction = (level: 'READ COMMITTED' | 'REPEATABLE READ' = 'READ COMMITTED') =>
    dataSource.transaction(level, (manager) => accounts.withdraw(manager, 1, AMOUNT));

  it('a lock around the transaction pays once', async () => {
    expect(await twoCalls(await lockThenBegin())).toEqual(ONCE);
  });

  it('a lock in the transaction pays once', async () => {
    expect(await twoCalls(inTransaction)).toEqual(ONCE);
  });

  it('pay twice if they are mixed', async () => {
    expect((await race([await lockThenBegin(), inTransaction])).outcomes).toEqual(TWICE);
  });

  it('under REPEATABLE READ, a lock in the transaction is refused', async () => {
    await expect(inTransaction('REPEATABLE READ')).rejects.toThrow('READ COMMITTED');
  });

  it('waiters outside a transaction leave the pool free', async () => {
    expect(await connectionsOf(await lockThenBegin())).toBe(1);
  });

  it('waiters in lockInTransaction() fill the pool', async () => {
    expect(await connectionsOf(inTransaction)).toBe(POOL_SIZE);
  });
});

describe('@Transactional() of nestjs-cls on the caller', () => {
  it.each<[string, string[], Edit]>([
    ['as shown', ONCE, (code) => code],
    ['with ignoreTransaction', TWICE, (code) => code.replace("<id>'", "<id>', { ignoreTransaction: true }")],
  ])('%s gives %j', async (_name, outcomes, edit) => {
    const Service = await load('class CheckoutService', edit, { TransactionHost });
    const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource });
    const cls = ClsModule.forRoot({ plugins: [new ClsPluginTransactional({ adapter })] });
    const app = await start({ imports: [cls], providers: [Service] });
    expect(await twoCalls(() => app.get(Service).checkout(1, AMOUNT))).toEqual(outcomes);
  });
});

it('a manual transaction in keepLocks() pays once', async () => {
  const inTransaction = (await load('function inTransaction', (code) => `${code}return { inTransaction };`, {
    keepLocks,
  })) as unknown as (source: DataSource, work: (manager: EntityManager) => Promise<unknown>) => Promise<unknown>;
  await start();
  const withdraw = (manager: EntityManager) =>
    locks!.withLock('account:1', () => unlocked.withdraw(manager, 1, AMOUNT));
  expect(await twoCalls(() => inTransaction(dataSource, withdraw))).toEqual(ONCE);
});

const MIKRO_ORM_METHOD = `@DistributedLock('account:<id>')
async withdraw(id: number, amount: number) {
  await this.em.transactional(async (em) => {
    const account = await em.findOneOrFail(Account, id, { refresh: true });
    if (account.balance < amount) throw new ConflictException('Insufficient funds');
    account.balance -= amount;
  });
}`;

describe.each<[string, Edit]>([
  ['@DistributedLock', (code) => code],
  ['lockInTransaction()', (code) => code.replace(/^@.*/, '').replace('const', "await lockInTransaction(em, 'a'); $&")],
])('an entity that MikroORM has loaded before %s', (_form, edit) => {
  it.each([
    ['refresh: true', ONCE],
    ['', TWICE],
  ])('read with {%s} gives %j', async (options, outcomes) => {
    const Service = await classOf(edit(MIKRO_ORM_METHOD).replace('refresh: true', options));
    const app = await start({ providers: [Service] });
    const service = Object.assign(app.get(Service), { em: orm.em });
    const withdraw = () =>
      RequestContext.create(orm.em, async () => {
        await orm.em.findOneOrFail(Account, 1);
        await service.withdraw(1, AMOUNT);
      });
    expect(await twoCalls(withdraw)).toEqual(outcomes);
  });
});

describe('a transaction interceptor', () => {
  type Interceptor = common.Type | common.NestInterceptor;
  type Operator = (commit: () => Promise<void>) => OperatorFunction<unknown, unknown>;

  async function route(path: string, interceptors: readonly Interceptor[], imports: common.Type[] = []) {
    @common.Controller()
    @common.UseInterceptors(...interceptors)
    class AccountController {
      @common.Post('decorated')
      @DistributedLock('account:1')
      async decorated(@common.Req() { manager }: { manager: EntityManager }) {
        await unlocked.withdraw(manager, 1, AMOUNT);
      }

      @common.Post('in-transaction')
      async inTransaction(@common.Req() { manager }: { manager: EntityManager }) {
        await accounts.withdraw(manager, 1, AMOUNT);
      }
    }
    const app = await start({ imports, controllers: [AccountController] });
    return async () => {
      const { ok, body } = await request(app.getHttpServer()).post(path);
      if (!ok) throw new Error(body.message);
    };
  }

  const inTap: Operator = (commit) => tap(() => void commit());
  const committingIn = (operator: Operator): common.NestInterceptor => ({
    async intercept(context, next) {
      const runner = dataSource.createQueryRunner();
      let committed: Promise<void> | undefined;
      cleanUps.push(async () => {
        await (committed ?? runner.rollbackTransaction());
        await runner.release();
      });
      await runner.startTransaction();
      context.switchToHttp().getRequest().manager = runner.manager;
      return next.handle().pipe(operator(() => (committed = runner.commitTransaction())));
    },
  });

  it.each(['/decorated', '/in-transaction'])('from the page pays once at %s', async (path) => {
    expect(await twoCalls(await route(path, [await load('class TransactionInterceptor')]))).toEqual(ONCE);
  });

  it('fills the pool with waiters', async () => {
    expect(await connectionsOf(await route('/decorated', [await load('class TransactionInterceptor')]))).toBe(
      POOL_SIZE,
    );
  });

  it.each<[string, Operator]>([
    ['concatMap()', (commit) => concatMap(commit)],
    ['tap()', inTap],
    ['finalize()', (commit) => finalize(() => void commit())],
    ['map()', (commit) => map(commit)],
    [
      'map(), and wraps the promise,',
      (commit) =>
        pipe(
          map(commit),
          map((data) => ({ data })),
        ),
    ],
  ])('that commits in %s pays once', async (_name, operator) => {
    expect(await twoCalls(await route('/decorated', [committingIn(operator)]))).toEqual(ONCE);
  });

  it('that commits in tap() pays once with lockInTransaction()', async () => {
    expect(await twoCalls(await route('/in-transaction', [committingIn(inTap)]))).toEqual(ONCE);
  });

  it.each(['from the page', 'with concatMap()'])('%s pays once as a global interceptor', async (kind) => {
    const provider =
      kind === 'from the page'
        ? { useClass: await load('class TransactionInterceptor') }
        : { useValue: committingIn((commit) => concatMap(commit)) };
    @common.Module({ providers: [{ provide: APP_INTERCEPTOR, ...provider }] })
    class TransactionsModule {}
    expect(await twoCalls(await route('/decorated', [], [TransactionsModule]))).toEqual(ONCE);
  });
});

it('reserve() locks a list of 50 items, and refuses an empty or a longer one before it takes a lock', async () => {
  const example = exampleWith('function reserve(');
  const scope = { ...common, lockInTransaction, lockKey };
  const reserve = await (
    runnable({ ...example, code: `${example.code}return reserve;` }, scope) as () => Promise<
      (tx: EntityManager, skus: string[], write: () => Promise<void>) => Promise<void>
    >
  )();
  const skus = (length: number) => Array.from({ length }, (_, index) => `<sku${index}>`);
  const write = async (): Promise<void> => undefined;
  await dataSource.transaction(async (manager) => {
    const held = () => manager.query("SELECT FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()");
    for (const count of [0, 51])
      await expect(reserve(manager, skus(count), write)).rejects.toMatchObject({ status: 400 });
    expect(await held()).toHaveLength(0);
    await reserve(manager, skus(50), write);
    expect(await held()).toHaveLength(50);
  });
});

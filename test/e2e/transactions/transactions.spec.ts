// How an application's libraries are found, and what stays as it is. The specs in test/integration use real databases.
import { createMock } from '@golevelup/ts-jest';
import { describe, expect, it, jest } from '@jest/globals';
import {
  Controller,
  Injectable,
  Post,
  Scope,
  type CallHandler,
  type ExecutionContext,
  type ModuleMetadata,
  type NestInterceptor,
} from '@nestjs/common';
import { APP_INTERCEPTOR } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { Kysely } from 'kysely';
import { concatMap } from 'rxjs';
import request from 'supertest';
import { Idempotent, IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { DistributedLock, keepLocks, LockService } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { dummyKysely } from '../../support/fakes/dummy-kysely.js';
import { ErrorLog, keysOf, lockModule } from '../../support/nest/application.js';
import { Gate } from '../../support/time.js';

const cleanUps = useCleanUps();

async function compile({ imports = [lockModule()], ...metadata }: ModuleMetadata, log = new ErrorLog()) {
  const module = await Test.createTestingModule({ imports, ...metadata })
    .setLogger(log)
    .compile();
  cleanUps.push(() => module.close());
  return module;
}

@Injectable()
class Accounts {
  @DistributedLock('a')
  async withdraw(...args: unknown[]): Promise<number> {
    return args.length;
  }
}

describe('the transactions of a library', () => {
  @Injectable()
  class Database {
    db: Kysely<unknown> | undefined;
    onModuleInit(): void {
      this.db = dummyKysely();
    }
  }

  it('are followed if a provider creates it in onModuleInit()', async () => {
    const app = await (await compile({ providers: [Accounts, Database] })).init();
    const call = (tx: unknown) =>
      app
        .get(Accounts)
        .withdraw(tx)
        .then(() => keysOf(app).free('a'));
    expect(await app.get(Database).db!.transaction().execute(call)).toBe(false);
    expect(await keysOf(app).free('a')).toBe(true);
  });

  it('are followed on a single connection', async () => {
    const db = dummyKysely();
    const app = await compile({ providers: [Accounts, { provide: 'db', useValue: db }] });
    const call = (tx: unknown) =>
      app
        .get(Accounts)
        .withdraw(tx)
        .then(() => keysOf(app).free('a'));
    expect(await db.connection().execute((connection) => connection.transaction().execute(call))).toBe(false);
  });

  it('still reach a spy on its prototype', async () => {
    const db = dummyKysely();
    await (await compile({ providers: [{ provide: 'db', useValue: db }] })).init();
    const spy = jest.spyOn(Kysely.prototype, 'transaction');
    cleanUps.push(() => spy.mockRestore());
    expect(await db.transaction().execute(async () => 'ran')).toBe('ran');
    expect(spy).toHaveBeenCalledTimes(1);
  });

  it('are followed by the idempotency module alone', async () => {
    const db = dummyKysely();
    const imports = [IdempotencyModule.forRoot({ records: memoryRecords() })];
    const app = await compile({ imports, providers: [{ provide: 'db', useValue: db }] });
    const call = () => app.get(IdempotencyService).run('a', () => 'ran');
    await expect(db.transaction().execute(call)).rejects.toThrow(
      'Both keep the records. onceInTransaction() does not know them',
    );
  });

  it('log a call that times out behind their lock, and name the option', async () => {
    const [db, log] = [dummyKysely(), new ErrorLog()];
    const app = await compile(
      { imports: [lockModule({ wait: '10ms' })], providers: [{ provide: 'db', useValue: db }] },
      log,
    );
    const locks = app.get(LockService);
    const commit = new Gate();
    const committed = db.transaction().execute(() => locks.withLock('a', () => undefined).then(() => commit.pass()));
    await commit.reached;
    await expect(locks.withLock('a', () => undefined)).rejects.toThrow('Locked');
    commit.open();
    await committed;
    expect(log.warnings).toContainEqual(expect.stringMatching(/^"a".*until its commit.*ignoreTransaction: true/));
  });
});

it('the start-up names the drivers that it watches', async () => {
  const log = jest.fn();
  const started = async () => (await compile({}, Object.assign(new ErrorLog(), { log }))).init();
  await started();
  expect(log).toHaveBeenCalledWith(expect.stringContaining('watches: none.'), 'LockModule');
  await import('pg');
  await started();
  expect(log).toHaveBeenCalledWith(expect.stringContaining('watches: pg.'), 'LockModule');
});

describe('a rollback for a lost lock', () => {
  it('leaves no record, although the method has completed', async () => {
    const db = dummyKysely();
    const transactional: MethodDecorator = (_, __, descriptor: PropertyDescriptor) => {
      const method = descriptor.value as (id: string) => Promise<unknown>;
      descriptor.value = function (id: string) {
        return db.transaction().execute(() => method.call(this, id));
      };
    };
    let runs = 0;
    @Injectable()
    class Payments {
      @Idempotent('book:<0>')
      @transactional
      @DistributedLock('a')
      async book(_id: string): Promise<number> {
        if ((runs += 1) === 1) await app.get(LockService).forceRelease('a');
        return runs;
      }
    }
    const imports = [lockModule(), IdempotencyModule.forRoot({ records: memoryRecords() })];
    const app = await (await compile({ imports, providers: [Payments, { provide: 'db', useValue: db }] })).init();
    await expect(app.get(Payments).book('7')).rejects.toMatchObject({ code: 'LOCK_LOST', rolledBack: true });
    expect(await app.get(Payments).book('7')).toBe(2);
  });
});

describe('an object that only resembles a library', () => {
  it('is neither changed nor refused if it is a mock', async () => {
    const transaction = jest.fn((callback: (tx: object) => unknown) => callback({}));
    const [plain, deep] = [{ transaction, manager: { transaction } }, createMock<Kysely<unknown>>()];
    const deepTransaction = deep.transaction;
    const mocks = [plain, deep].map((useValue, index) => ({ provide: `db${index}`, useValue }));
    const app = await (await compile({ providers: [Accounts, ...mocks] })).init();
    expect(await app.get(Accounts).withdraw(plain, deep, { tx: deep })).toBe(3);
    expect(plain).toEqual({ transaction, manager: { transaction } });
    expect(deep.transaction).toBe(deepTransaction);
  });

  it('has none of its getters called, and may fail on any access', async () => {
    const read = jest.fn();
    const entity = Object.defineProperty({}, 'manager', { get: read, enumerable: true });
    const { proxy, revoke } = Proxy.revocable({}, {});
    revoke();
    const app = await (await compile({ providers: [Accounts, { provide: 'x', useValue: { entity, proxy } }] })).init();
    expect(await app.get(Accounts).withdraw(entity, proxy, null)).toBe(3);
    expect(read).not.toHaveBeenCalled();
  });
});

describe('an idempotent call in a transaction', () => {
  @Injectable()
  class Payments {
    runs = 0;

    @Idempotent('charge:<id>', { ignoreTransaction: true })
    async charge(id: string): Promise<string> {
      return `${id}${(this.runs += 1)}`;
    }

    @Idempotent('book:<id>')
    async book(id: string): Promise<string> {
      return keepLocks(() => `${id}${(this.runs += 1)}`);
    }
  }

  async function start(options = {}) {
    const imports = [IdempotencyModule.forRoot({ records: memoryRecords(), ...options })];
    const app = await (await compile({ imports, providers: [Payments] })).init();
    return { payments: app.get(Payments), service: app.get(IdempotencyService) };
  }

  it('is refused, also as a repeat, but can begin a transaction itself', async () => {
    const { payments } = await start();
    expect(await payments.book('a')).toBe('a1');
    for (const id of ['a', 'b'])
      await expect(keepLocks(() => payments.book(id))).rejects.toThrow('onceInTransaction()');
    expect(payments.runs).toBe(1);
  });

  it('runs once with ignoreTransaction on the call', async () => {
    const { payments, service } = await start();
    expect(await keepLocks(() => Promise.all([payments.charge('a'), payments.charge('a')]))).toEqual(['a1', 'a1']);
    expect(await keepLocks(() => service.run('a', { ignoreTransaction: true }, () => 'ran'))).toBe('ran');
  });

  it('runs with ignoreTransaction on the module, unless the call says otherwise', async () => {
    const { payments, service } = await start({ ignoreTransaction: true });
    expect(await keepLocks(() => payments.book('a'))).toBe('a1');
    await expect(keepLocks(() => service.run('a', { ignoreTransaction: false }, () => 'ran'))).rejects.toThrow(
      'open transaction',
    );
  });

  it('runs in the background once the transaction has ended', async () => {
    const { payments } = await start();
    const { later } = await keepLocks(() => ({ later: new Promise(setImmediate).then(() => payments.book('a')) }));
    expect(await later).toBe('a1');
  });
});

describe('a global interceptor that commits manually', () => {
  @Controller()
  class Routes {
    @Post('locked')
    @DistributedLock('a')
    async locked(): Promise<void> {}

    @Post('plain')
    plain(): void {}
  }

  it.each(['a singleton', 'request-scoped', 'added by useGlobalInterceptors()'])(
    'is covered if it is %s',
    async (kind) => {
      const commits: string[] = [];
      class Committing implements NestInterceptor {
        intercept(context: ExecutionContext, next: CallHandler) {
          const commit = async () =>
            commits.push(`${context.getHandler().name} ${String(await keysOf(app).free('a'))}`);
          return next.handle().pipe(concatMap(commit));
        }
      }
      const scope = kind === 'request-scoped' ? Scope.REQUEST : Scope.DEFAULT;
      const providers = kind.startsWith('added') ? [] : [{ provide: APP_INTERCEPTOR, useClass: Committing, scope }];
      const app = (await compile({ controllers: [Routes], providers })).createNestApplication();
      if (providers.length === 0) app.useGlobalInterceptors(new Committing());
      await app.init();
      for (const path of ['/locked', '/plain']) await request(app.getHttpServer()).post(path).expect(201);
      expect(commits).toEqual(['locked false', 'plain true']);
    },
  );
});

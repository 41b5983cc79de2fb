import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Controller, Injectable, Post, UseInterceptors, type NestInterceptor } from '@nestjs/common';
import type { TestingModule } from '@nestjs/testing';
import type { Pool } from 'mysql2';
import { randomUUID } from 'node:crypto';
import { once, type EventEmitter } from 'node:events';
import { promisify } from 'node:util';
import pg from 'pg';
import { lastValueFrom, of, tap } from 'rxjs';
import request from 'supertest';
import { Idempotent, IdempotencyService } from '../../../lib/idempotency/index.js';
import { DistributedLock, keepLocks, LockService, type LockOptions } from '../../../lib/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { withInterceptors } from '../../support/nest/with-interceptors.js';
import { Accounts, compileBank, ONCE, race, sqlLedger } from '../../support/nest/withdrawals.js';
import { LIBRARIES, type Address, type Opened, type RunSql } from '../../support/orms/libraries.mjs';
import { ormsAmong, type IsolationLevel } from '../../support/orms/transactions.mjs';
import { Gate, until } from '../../support/time.js';

const UNFOLLOWED = /has used a transaction that began before it.*keepLocks.*provider/;
const OLD_SNAPSHOT = /snapshot from before the lock.*READ COMMITTED.*ignoreSnapshot/;
const COMMITTED = 'READ COMMITTED';

export const isWatched = (dialect: 'postgres' | 'mysql', name: string): boolean =>
  !/mariadb|postgres\.js/.test(name) && (dialect !== 'mysql' || !/Prisma/.test(name));

/** Defines the tests of transactions that a locked body uses without passing them. It needs the table `counter`. */
export function watchedDrivers(dialect: 'postgres' | 'mysql', address: () => Address, names: readonly string[]): void {
  const ledgerOf = sqlLedger(address);
  const open = (name: string) => LIBRARIES[dialect][name]!(address());

  describe.each(ormsAmong(names))('a lock that does not receive its transaction of $name', ({ name, orm }) => {
    let provided: Opened;
    let imported: Opened;
    let app: TestingModule;
    let accounts: Accounts;
    const withdraw = (tx: object, id: string, options: LockOptions = {}) =>
      app.get(LockService).withLock(`account:${id}`, options, () => accounts.unlocked(tx, id));
    const rows = (id: string) => orm.transaction(provided.db, COMMITTED, (tx) => accounts.ledger.count(tx, id));

    beforeAll(async () => {
      [provided, imported] = [await open(name), await open(name)];
      const providers = [{ provide: 'db', useValue: provided.db }];
      app = await (await compileBank(ledgerOf(orm.query), { providers })).init();
      accounts = app.get(Accounts);
    });
    afterAll(() => app.close().then(() => Promise.all([provided.close(), imported.close()])));

    it.each<[string, (id: string, step: () => Promise<unknown>) => Promise<unknown>]>([
      ['keeps it', (id, step) => orm.transaction(provided.db, COMMITTED, (tx) => withdraw(tx, id).then(step))],
      [
        'runs under it',
        (id, step) =>
          app
            .get(LockService)
            .withLock(`account:${id}`, () =>
              orm.transaction(provided.db, COMMITTED, (tx) => accounts.unlocked(tx, id).then(step)),
            ),
      ],
    ])('rolls it back if it is lost, and the transaction %s', async (_, checkout) => {
      const id = randomUUID();
      const lose = () => app.get(LockService).forceRelease(`account:${id}`);
      await expect(checkout(id, lose)).rejects.toMatchObject({ code: 'LOCK_LOST', rolledBack: true });
      expect(await rows(id)).toBe(0);
    });

    const atSerializable = (options: LockOptions, readsFirst: boolean, id: string = randomUUID()) =>
      orm.transaction(provided.db, 'SERIALIZABLE', async (tx) => {
        if (readsFirst) await accounts.ledger.count(tx, id);
        return [await withdraw(tx, id, options), await withdraw(tx, id, options)];
      });

    it('is refused at SERIALIZABLE only if a snapshot can be older', async () => {
      const refused = expect.stringMatching(isWatched(dialect, name) ? OLD_SNAPSHOT : /SERIALIZABLE.*READ COMMITTED/);
      const isSafe = dialect === 'mysql';
      expect(await atSerializable({}, true).catch(String)).toEqual(isSafe ? ONCE : refused);
      expect(await atSerializable({}, false).catch(String)).toEqual(
        isSafe || isWatched(dialect, name) ? ONCE : refused,
      );
      expect(await atSerializable({ ignoreSnapshot: true }, true)).toEqual(ONCE);
    });

    if (name.includes('postgres.js')) {
      it('lasts until the commit, although the library is no provider', async () => {
        const checkout = (id: string, beforeCommit: () => Promise<void>) =>
          orm.transaction(imported.db, undefined, (tx) => withdraw(tx, id).finally(beforeCommit));
        const outcomes = race(app, (id, beforeCommit) => checkout(id, beforeCommit).finally(() => rows(id)));
        expect(await outcomes).toEqual(ONCE);
        const late = orm.transaction(imported.db, 'REPEATABLE READ', (tx) => withdraw(tx, 'a'));
        await expect(late).rejects.toThrow(/REPEATABLE READ.*READ COMMITTED/);
      });
    }
    if (!isWatched(dialect, name)) return;

    it('is refused if the library is no provider, as is an idempotent call', async () => {
      const id = randomUUID();
      await expect(orm.transaction(imported.db, COMMITTED, (tx) => withdraw(tx, id))).rejects.toThrow(UNFOLLOWED);
      const runOnce = (tx: object) => app.get(IdempotencyService).run(id, () => accounts.unlocked(tx, id));
      await expect(orm.transaction(imported.db, COMMITTED, runOnce)).rejects.toThrow('onceInTransaction()');
      expect(await rows(id)).toBe(0);
      expect(await app.get(IdempotencyService).inspect(id)).toBeUndefined();
    });

    it('lasts until its commit in keepLocks(), or rolls it back if it is lost', async () => {
      const checkout = (id: string, beforeCommit: () => Promise<unknown>) =>
        keepLocks(() => orm.transaction(imported.db, COMMITTED, (tx) => withdraw(tx, id).finally(beforeCommit)));
      expect(await race(app, checkout)).toEqual(ONCE);
      const id = randomUUID();
      await expect(checkout(id, () => app.get(LockService).forceRelease(`account:${id}`))).rejects.toThrow();
      expect(await rows(id)).toBe(0);
    });

    it.each(['provided', 'imported'])('does not refuse the statements of other callers, if it is %s', async (kind) => {
      const { db } = kind === 'provided' ? provided : imported;
      const [locked, plain] = [new Gate(), new Gate()];
      const transact = (gate: Gate) =>
        orm.transaction(db, COMMITTED, (tx) => gate.pass().then(() => accounts.unlocked(tx, randomUUID())));
      const older = transact(plain);
      await plain.reached;
      const holder = app.get(LockService).withLock(randomUUID(), () => transact(locked));
      await locked.reached;
      // In one tick, and the holder first.
      locked.open();
      plain.open();
      expect(await Promise.all([older, holder])).toEqual(['paid', 'paid']);
    });

    it('is not refused if it leaves that transaction alone', async () => {
      const own = (id: string) => orm.transaction(imported.db, COMMITTED, (tx) => accounts.unlocked(tx, id));
      const call = () => app.get(LockService).withLock('a', () => own(randomUUID()));
      expect(await orm.transaction(imported.db, COMMITTED, call)).toBe('paid');
    });

    it('is refused in an inner transaction only if it uses an old snapshot of the outer one', async () => {
      const nested = (level: IsolationLevel, pick: (outer: object, inner: object) => object) =>
        orm.transaction(provided.db, level, async (outer) => {
          await accounts.ledger.count(outer, 'a');
          const inner = () => orm.transaction(imported.db, COMMITTED, (tx) => withdraw(pick(outer, tx), randomUUID()));
          return keepLocks(inner, { isolationLevel: COMMITTED });
        });
      expect(await nested('REPEATABLE READ', (_, inner) => inner)).toBe('paid');
      expect(await nested(COMMITTED, (outer) => outer)).toBe('paid');
      await expect(nested('REPEATABLE READ', (outer) => outer)).rejects.toThrow(OLD_SNAPSHOT);
    });

    it('is lent to a later inner transaction, unless it has worked in the outer one', async () => {
      const twice = (pick: (outer: object, inner: object) => object, id = randomUUID()) =>
        orm.transaction(provided.db, COMMITTED, async (outer) => {
          const inner = () =>
            keepLocks(() =>
              orm.transaction(imported.db, COMMITTED, (tx) => withdraw(pick(outer, tx), id, { wait: '50ms' })),
            );
          return [await inner(), await inner()];
        });
      expect(await twice((_, inner) => inner)).toEqual(ONCE);
      await expect(twice((outer) => outer)).rejects.toThrow('The transaction of its caller keeps the key');
    });

    const { begin } = orm;
    if (begin === undefined) return;

    it('is refused if that was begun manually, even if the body catches the error', async () => {
      const { tx, commit } = await begin(imported.db, COMMITTED);
      const call = app.get(LockService).withLock('a', () => accounts.unlocked(tx, 'a').catch(() => 'caught'));
      await expect(call.finally(commit)).rejects.toThrow(UNFOLLOWED);
    });
  });

  describe(`a lock on a connection of ${dialect === 'mysql' ? 'mysql2' : 'pg'}`, () => {
    const cleanUps = useCleanUps();

    @Injectable()
    class Handlers {
      static transaction: (body: () => Promise<unknown>) => Promise<unknown>;
      static readonly interceptor: NestInterceptor = {
        intercept: async (_, next) => of(await Handlers.transaction(() => lastValueFrom(next.handle()))),
      };

      @UseInterceptors(Handlers.interceptor)
      @DistributedLock('a')
      @Idempotent(() => randomUUID(), { name: 'handle', fingerprint: () => null })
      handle(work: unknown): Promise<unknown> {
        return (work as () => Promise<unknown>)();
      }
    }

    async function start() {
      const library = await open(dialect === 'mysql' ? 'mysql2 with callbacks' : 'pg');
      cleanUps.push(() => library.close());
      const ledger = ledgerOf((sql: RunSql, text) => sql(text));
      const app = await (await compileBank(ledger, { providers: [Handlers] })).init();
      cleanUps.push(() => app.close());
      // The idle connection of the library's pool.
      const connection = library.notTransactions![0] as { query(...args: unknown[]): unknown };
      const send = promisify((text: string, done: (error: unknown, result: unknown) => void) => {
        connection.query(text, done);
      });
      const sql: RunSql = async (text) => send(text).then((result) => (result as pg.QueryResult).rows ?? result);
      const [locks, accounts] = [app.get(LockService), app.get(Accounts)];
      const work = (id: string = randomUUID()) => accounts.unlocked(sql, id);
      return { app, library, connection, sql, locks, work, rows: (id: string) => ledger.count(sql, id) };
    }

    it('is refused after BEGIN, and no longer once the commit has been sent', async () => {
      const { sql, locks, work } = await start();
      await sql('BEGIN');
      await expect(locks.withLock('a', () => work())).rejects.toThrow(UNFOLLOWED);
      await expect(keepLocks(() => locks.withLock('a', () => work()))).rejects.toThrow(UNFOLLOWED);
      expect(await locks.withLock('a', { ignoreTransaction: true }, () => work())).toBe('paid');
      const committed = sql('COMMIT');
      expect(await locks.withLock('a', () => work())).toBe('paid');
      await committed;
    });

    /** Serves a route under a global interceptor. */
    async function serve(decorator: MethodDecorator, work: () => Promise<unknown>, interceptor: NestInterceptor) {
      @Controller()
      class Routes {
        @Post()
        @decorator
        handle(): Promise<unknown> {
          return work();
        }
      }
      const module = await compileBank(
        ledgerOf(async () => []),
        { controllers: [Routes] },
      );
      const app = await module.createNestApplication().useGlobalInterceptors(interceptor).init();
      cleanUps.push(() => app.close());
      return { locks: app.get(LockService), post: () => request(app.getHttpServer()).post('/') };
    }

    it.each([DistributedLock('a'), Idempotent(() => 'a', { name: 'route', scope: 'global' })])(
      'of a route may use the transaction of a global interceptor',
      async (decorator) => {
        const { sql, work } = await start();
        Handlers.transaction = (body) => sql('BEGIN').then(() => body().finally(() => sql('COMMIT')));
        const { post } = await serve(decorator, work, Handlers.interceptor);
        await post().expect(201, 'paid');
      },
    );

    it("of a route may use an interceptor's transaction from outside its async context", async () => {
      const { sql, work } = await start();
      const { post } = await serve(DistributedLock('a'), work, {
        async intercept(_, next) {
          // Nest binds the handler to the context of this call.
          const handled = next.handle();
          return of(
            await keepLocks(() => sql('BEGIN').then(() => lastValueFrom(handled).finally(() => sql('COMMIT')))),
          );
        },
      });
      await post().expect(201, 'paid');
    });

    it('of a route outlasts a commit that its interceptor does not await', async () => {
      const { sql, work } = await start();
      const order: string[] = [];
      const commit = async (): Promise<void> => {
        await sql(dialect === 'mysql' ? 'DO SLEEP(0.1)' : 'SELECT pg_sleep(0.1)');
        await sql('COMMIT');
        order.push('committed');
      };
      const { locks, post } = await serve(DistributedLock('a'), work, {
        intercept: (_, next) => sql('BEGIN').then(() => next.handle().pipe(tap(() => void commit()))),
      });
      locks.on('released', () => void order.push('released'));
      await post().expect(201, 'paid');
      await until(() => order.length === 2);
      expect(order).toEqual(['committed', 'released']);
    });

    it('refuses a query without a callback through its own event', async () => {
      const { connection, sql, locks } = await start();
      await sql('BEGIN');
      let error: unknown;
      const call = locks.withLock('a', async () => {
        const query = connection.query(dialect === 'mysql' ? 'SELECT 1' : new pg.Query('SELECT 1'));
        [error] = await once(query as EventEmitter, 'error');
      });
      await expect(call).rejects.toThrow(UNFOLLOWED);
      expect(String(error)).toMatch(UNFOLLOWED);
      await sql('ROLLBACK');
    });

    it('rolls back a transaction that its body has left open, but not one of its background work', async () => {
      const { sql, locks, work, rows } = await start();
      const [left, background, gate] = [randomUUID(), randomUUID(), new Gate()];
      await locks.withLock('a', () => sql('BEGIN').then(() => work(left)));
      await expect(sql('COMMIT')).rejects.toThrow(/left a transaction open.*keepLocks/);
      const { committed } = await locks.withLock('a', async () => {
        await sql('BEGIN').then(() => work(background));
        return { committed: gate.pass().then(() => sql('COMMIT')) };
      });
      gate.open();
      await committed;
      expect([await rows(left), await rows(background)]).toEqual([0, 1]);
    });

    it('rolls back a transaction that outlasts keepLocks()', async () => {
      const { sql, locks, work } = await start();
      await keepLocks(() => sql('BEGIN').then(() => locks.withLock('a', () => work())));
      await expect(sql('COMMIT')).rejects.toThrow('left a transaction open');
    });

    it('is refused in the next transaction of a chain', async () => {
      const { sql, locks, work } = await start();
      await sql('BEGIN').then(() => sql('COMMIT AND CHAIN'));
      await expect(locks.withLock('a', () => work())).rejects.toThrow(UNFOLLOWED);
      await sql('ROLLBACK');
    });

    it('is refused in the callback of another query', async () => {
      const { connection, sql, locks } = await start();
      await sql('BEGIN');
      const other = (await start()).connection;
      const nested = () =>
        new Promise((resolve) => other.query('SELECT 1', () => connection.query('SELECT 1', resolve)));
      await expect(locks.withLock('a', nested)).rejects.toThrow(UNFOLLOWED);
      await sql('ROLLBACK');
    });

    it('is not blamed for the transaction of a callback that receives its connection', async () => {
      const { locks } = await start();
      const library = await LIBRARIES[dialect][dialect === 'mysql' ? 'mysql2 with callbacks' : 'pg']!({
        ...address(),
        connections: 1,
      });
      cleanUps.push(() => library.close());
      type Client = { release(): void; query(text: string, done: (error: unknown) => void): void };
      const pool = library.db as unknown as Record<string, (done: (error: unknown, client: Client) => void) => void>;
      const connect = pool[dialect === 'mysql' ? 'getConnection' : 'connect']!.bind(pool);
      const [held, begun] = [new Gate(), Promise.withResolvers<Client>()];
      const holder = locks.withLock('a', async () => {
        const client = await promisify(connect)();
        await held.pass();
        client.release();
        await begun.promise;
      });
      await held.reached;
      connect((_, client) => {
        const send = promisify(client.query.bind(client));
        begun.resolve(send('BEGIN').then(() => send('SELECT 1').then(() => client)));
      });
      held.open();
      await holder;
      const client = await begun.promise;
      await expect(
        promisify(client.query.bind(client))('COMMIT').finally(() => client.release()),
      ).resolves.toBeDefined();
    });

    it.each<[IsolationLevel, boolean, unknown]>([
      ['REPEATABLE READ', true, expect.stringMatching(OLD_SNAPSHOT)],
      ['REPEATABLE READ', false, 'paid'],
      [COMMITTED, true, 'paid'],
    ])('sees the snapshot at %s, after a read: %s', async (level, readsFirst, outcome) => {
      const { app, sql, locks, work, rows } = await start();
      Handlers.transaction = async (body) => {
        const steps = [`SET TRANSACTION ISOLATION LEVEL ${level}`, '/* checkout */ BEGIN'];
        for (const text of dialect === 'mysql' ? steps : steps.reverse()) await sql(text);
        if (readsFirst) await rows('a');
        return body().finally(() => sql('COMMIT'));
      };
      const kept = (call: () => Promise<unknown>) => keepLocks(() => Handlers.transaction(call)).catch(String);
      expect(await kept(() => locks.withLock('a', () => work()))).toEqual(outcome);
      expect(await kept(() => locks.acquire('a').then((lock) => work().finally(() => lock.release())))).toEqual(
        outcome,
      );
      const handle = withInterceptors(app, Handlers);
      expect(await (handle(() => work()) as Promise<unknown>).catch(String)).toEqual(outcome);
    });

    if (dialect !== 'mysql') return;

    it('sees the transactions that begin by themselves with autocommit=0', async () => {
      const { sql, locks, work, rows } = await start();
      await sql('SET autocommit = 0');
      expect(await locks.withLock('a', () => work().finally(() => sql('COMMIT')))).toBe('paid');
      await locks.withLock('a', () => work());
      await expect(sql('COMMIT')).rejects.toThrow('left a transaction open');
      const late = keepLocks(() => rows('a').then(() => locks.withLock('a', () => work())));
      await expect(late).rejects.toThrow(OLD_SNAPSHOT);
      await sql('ROLLBACK');
    });

    it.each(['execute()', 'prepare()'])('refuses a statement of %s', async (kind) => {
      const { library, locks } = await start();
      const connection = await (library.db as Pool).promise().getConnection();
      cleanUps.push(() => connection.rollback().then(() => connection.release()));
      const prepared = await connection.prepare('SELECT ?');
      await connection.beginTransaction();
      const run = () => (kind === 'execute()' ? connection.execute('SELECT 1 + ?', [1]) : prepared.execute([1]));
      await expect(locks.withLock('a', run)).rejects.toThrow(UNFOLLOWED);
      expect(await run()).toHaveLength(2);
    });

    it('reads the state from the replies of a version whose connections lack it', async () => {
      const { connection, sql, locks, work } = await start();
      expect(connection).toHaveProperty('serverStatus');
      Object.defineProperty(connection, 'serverStatus', { get: () => undefined, set: () => undefined });
      await sql('BEGIN');
      await expect(locks.withLock('a', () => work())).rejects.toThrow(UNFOLLOWED);
      connection.query('ROLLBACK');
      await sql('SELECT 1');
      expect(await locks.withLock('a', () => work())).toBe('paid');
    });
  });
}

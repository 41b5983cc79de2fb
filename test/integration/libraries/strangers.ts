import { describe, expect, it } from '@jest/globals';
import Bottleneck from 'bottleneck';
import { AsyncResource } from 'node:async_hooks';
import type { Knex } from 'knex';
import { randomUUID } from 'node:crypto';
import type { EventEmitter } from 'node:events';
import { promisify } from 'node:util';
import type { DataSource } from 'typeorm';
import { keepLocks, LockService } from '../../../lib/index.js';
import { watchedDrivers } from '../../../lib/instrumentation/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { Accounts, compileBank, ONCE, sqlLedger } from '../../support/nest/withdrawals.js';
import { LIBRARIES, type Address, type Opened, type RunSql } from '../../support/orms/libraries.mjs';
import { ORMS, ormsAmong } from '../../support/orms/transactions.mjs';
import { Gate, until } from '../../support/time.js';
import { isWatched } from './watched-drivers.js';

const UNFOLLOWED = /has used a transaction that began before it/;
const FROM_OUTSIDE = /from outside its async context.*AsyncResource\.bind/;
const COMMITTED = 'READ COMMITTED';
const OLD_SNAPSHOT = /snapshot from before the lock/;

/** Defines the tests of connections that locked and other code share. It needs the table `counter`. */
export function strangers(dialect: 'postgres' | 'mysql', address: () => Address, names: readonly string[]): void {
  const cleanUps = useCleanUps();

  async function start<Tx>(name: string, query: (tx: Tx, text: string) => Promise<unknown[]>, connections = 12) {
    const library = await LIBRARIES[dialect][name]!({ ...address(), connections });
    cleanUps.push(() => library.close());
    const providers = [{ provide: 'db', useValue: library.db }];
    const app = await (await compileBank(sqlLedger(address)(query), { providers }, { shutdownTimeout: 0 })).init();
    cleanUps.push(() => app.close());
    return { app, library, db: library.db, locks: app.get(LockService), accounts: app.get(Accounts) };
  }

  /** Returns a connection of the driver. */
  async function connect() {
    const started = await start(dialect === 'mysql' ? 'mysql2 with callbacks' : 'pg', (sql: RunSql, text) => sql(text));
    const connection = started.library.notTransactions![0] as { query(text: string, done: () => void): void };
    const send = promisify(connection.query.bind(connection));
    const sql: RunSql = (text) =>
      send(text).then((result: unknown) => ((result as { rows?: unknown }).rows ?? result) as never);
    const withdraw = (id: string = randomUUID()) =>
      started.locks.withLock(id, () => started.accounts.unlocked(sql, id));
    return { ...started, connection, sql, withdraw };
  }

  describe('a transaction that a locked call has abandoned', () => {
    it("does not fail the pool's next user", async () => {
      const orm = ORMS['TypeORM']!;
      const { db, locks, accounts } = await start('TypeORM', orm.query, 1);
      await locks.withLock('a', async () => {
        const runner = (db as unknown as DataSource).createQueryRunner();
        await runner.startTransaction();
        await accounts.unlocked(runner.manager, randomUUID());
        await runner.release();
      });
      const id = randomUUID();
      expect(await orm.transaction(db, undefined, (tx) => accounts.unlocked(tx, id))).toBe('paid');
      expect(await accounts.ledger.count(db, id)).toBe(1);
    });
  });

  it('keepLocks() rolls back after the shutdown has revoked its lock, and the driver is then restored', async () => {
    const { app, sql, withdraw, accounts } = await connect();
    const id = randomUUID();
    const close = AsyncResource.bind(() => app.close());
    const checkout = keepLocks(
      async () => {
        await sql('BEGIN').then(() => withdraw(id));
        await close();
        await sql('COMMIT');
      },
      { isolationLevel: COMMITTED },
    );
    await expect(checkout).rejects.toMatchObject({ code: 'LOCK_LOST', rolledBack: true });
    expect(await accounts.ledger.count(sql, id)).toBe(0);
    expect(watchedDrivers().size).toBe(0);
  });

  describe('a statement with a comment', () => {
    const forms = ["%s; /*traceparent='00-1'*/", '-- note\n%s', '/* a */ /* b */ %s -- select'];

    it.each(forms)('shows an old snapshot, as in %j', async (form) => {
      const { sql, withdraw, accounts } = await connect();
      const steps = ['SET TRANSACTION ISOLATION LEVEL REPEATABLE READ', 'BEGIN'];
      const checkout = (readsFirst: boolean) =>
        keepLocks(async () => {
          for (const text of dialect === 'mysql' ? steps : steps.toReversed()) await sql(form.replace('%s', text));
          if (readsFirst) await accounts.ledger.count(sql, 'a');
          return withdraw().finally(() => sql(form.replace('%s', 'COMMIT')));
        });
      await expect(checkout(true)).rejects.toThrow(OLD_SNAPSHOT);
      expect(await checkout(false)).toBe('paid');
    });

    it.each(forms)('does not commit what a locked call has left open, as in %j', async (form) => {
      const { sql, locks, accounts } = await connect();
      const id = randomUUID();
      await locks.withLock(id, () => sql(form.replace('%s', 'BEGIN')).then(() => accounts.unlocked(sql, id)));
      await expect(sql(form.replace('%s', 'COMMIT'))).rejects.toThrow('left a transaction open');
      expect(await accounts.ledger.count(sql, id)).toBe(0);
    });
  });

  describe('a transaction that does not begin plainly', () => {
    const begins =
      dialect === 'mysql'
        ? ['START TRANSACTION WITH CONSISTENT SNAPSHOT', 'CALL start_it()']
        : ['BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1'];

    it.each(begins)('belongs to the code that has sent %s', async (begin) => {
      const { sql, withdraw } = await connect();
      if (begin.startsWith('CALL')) await sql('CREATE PROCEDURE start_it() START TRANSACTION');
      const checkout = keepLocks(() => sql(begin).then(() => withdraw().finally(() => sql('COMMIT'))));
      await expect(checkout).rejects.toThrow(OLD_SNAPSHOT);
    });

    it('is refused at the first call if it has begun before the application', async () => {
      const library = await LIBRARIES[dialect][dialect === 'mysql' ? 'mysql2/promise' : 'pg']!(address());
      cleanUps.push(() => library.close());
      await library.transaction(async (_, sql) => {
        const { locks } = await connect();
        await expect(locks.withLock('a', () => sql('SELECT 1'))).rejects.toThrow(UNFOLLOWED);
      });
    });
  });

  describe.each(ormsAmong(names.filter((name) => isWatched(dialect, name))))(
    'a shared queue under $name',
    ({ name, orm }) => {
      /** Queues `second` while `first` runs, so that the queue starts it in the async context of `first`. */
      async function inTurn(bind: <T extends () => unknown>(task: T) => T = (task) => task) {
        const [queue, gate] = [new Bottleneck({ maxConcurrent: 1 }), new Gate()];
        cleanUps.push(() => queue.disconnect());
        const first = <T>(task: () => Promise<T>) => queue.schedule(bind(() => gate.pass().then(task)));
        async function second<T>(task: () => Promise<T>): Promise<T> {
          await gate.reached;
          void until(() => queue.counts().QUEUED > 0).then(() => gate.open());
          return await queue.schedule(bind(task));
        }
        return { ...(await start(name, orm.query)), first, second };
      }

      it.each([
        ['fails a locked call that it runs in the context of another transaction', false],
        ['keeps the lock of a task that is bound to its context', true],
      ])('%s', async (_, isBound) => {
        const { db, locks, accounts, first, second } = await inTurn(isBound ? AsyncResource.bind : undefined);
        const [id, secondHasEnded] = [randomUUID(), Promise.withResolvers<unknown>()];
        const withdraw = (tx: object) => locks.withLock(id, () => accounts.unlocked(tx, id));
        const outcomes = [
          orm.transaction(db, COMMITTED, (tx) =>
            first(() => withdraw(tx)).finally(() => isBound || secondHasEnded.promise),
          ),
          orm
            .transaction(db, COMMITTED, (tx) =>
              locks.withLock('order', () => undefined).then(() => second(() => withdraw(tx))),
            )
            .catch(String),
        ];
        secondHasEnded.resolve(outcomes[1]);
        expect(await Promise.all(outcomes)).toEqual(isBound ? ONCE : ['paid', expect.stringMatching(FROM_OUTSIDE)]);
        expect(await orm.transaction(db, COMMITTED, (tx) => accounts.ledger.count(tx, id))).toBe(1);
      });

      it('fails no call whose statements it runs in the context of another locked transaction', async () => {
        const { db, locks, accounts, first, second } = await inTurn();
        const isLocked = Promise.withResolvers<unknown>();
        const queued = orm.transaction(db, COMMITTED, (tx) =>
          locks.withLock('b', () => (isLocked.resolve(tx), second(() => accounts.unlocked(tx, randomUUID())))),
        );
        await isLocked.promise;
        const running = orm.transaction(db, COMMITTED, () =>
          locks.withLock('a', () => first(() => Promise.resolve()).then(() => queued)),
        );
        expect(await Promise.all([queued, running])).toEqual(['paid', 'paid']);
      });

      /** Runs the statements of a stranger in the context of a locked call, which sends none. */
      async function strangerInLock(
        transact: (db: Opened['db'], body: (tx: object) => Promise<unknown>) => Promise<unknown>,
      ) {
        const { db, locks, accounts, first, second } = await inTurn();
        const [id, begun] = [randomUUID(), Promise.withResolvers<unknown>()];
        const stranger = transact(db, (tx) => (begun.resolve(tx), second(() => accounts.unlocked(tx, id))));
        await begun.promise;
        const ended = Promise.allSettled([stranger]);
        const call = locks.withLock('a', () => first(async () => 'done').finally(() => ended));
        const outcomes = await Promise.all([stranger, call.catch(String)]);
        return [...outcomes, await orm.transaction(db, COMMITTED, (tx) => accounts.ledger.count(tx, id))];
      }

      it('does not fail a stranger whose transaction is followed', async () => {
        const [stranger, call, rows] = await strangerInLock((db, body) => orm.transaction(db, COMMITTED, body));
        expect([stranger, rows]).toEqual(['paid', 1]);
        // Prisma hides who awaits a statement.
        expect(call).toEqual(name === 'Prisma' ? expect.stringMatching(FROM_OUTSIDE) : 'done');
      });

      const { begin } = orm;
      if (begin === undefined) return;

      it('does not fail a stranger whose transaction is manual, but the call', async () => {
        const outcomes = await strangerInLock((db, body) =>
          begin(db, COMMITTED).then(({ tx, commit }) => body(tx).finally(commit)),
        );
        expect(outcomes).toEqual(['paid', expect.stringMatching(/began before it.*AsyncResource\.bind/), 1]);
      });
    },
  );

  describe('a transaction of Knex', () => {
    type Returned = PromiseLike<unknown> & EventEmitter & { asCallback(done: (error: unknown) => void): unknown };
    const startKnex = async () => {
      const started = await start('Knex', ORMS['Knex']!.query);
      return { ...started, knex: started.db as unknown as Knex };
    };

    it('is an emitter, and keeps its locks until it is awaited, also on a copy', async () => {
      const { knex, locks } = await startKnex();
      for (const db of [knex, knex.withUserParams({})]) {
        const queries: string[] = [];
        const body = () => locks.withLock('a', () => undefined).then(() => locks.inspect('a'));
        const transaction = db.transaction(body, { isolationLevel: 'read committed' }) as unknown as Returned;
        expect(await transaction.on('query', ({ sql }) => queries.push(sql))).toBeDefined();
        expect(await locks.inspect('a')).toBeUndefined();
        expect(queries.at(-1)).toBe('COMMIT;');
      }
    });

    it('passes its error to asCallback(), and to nobody else', async () => {
      const { knex } = await startKnex();
      const failure = new Error('declined');
      const transaction = knex.transaction(() => Promise.reject(failure)) as unknown as Returned;
      expect(await new Promise((resolve) => void transaction.asCallback(resolve))).toBe(failure);
    });
  });

  describe('a locked call that awaits its statement', () => {
    it('writes nothing in a manual transaction, even if its caller commits', async () => {
      const { sql, withdraw, accounts } = await connect();
      const id = randomUUID();
      await sql('BEGIN');
      await expect(withdraw(id).finally(() => sql('COMMIT'))).rejects.toThrow(UNFOLLOWED);
      expect(await accounts.ledger.count(sql, id)).toBe(0);
    });

    it('fails in the followed transaction of another locked call', async () => {
      const orm = ORMS['TypeORM']!;
      const { db, locks, accounts } = await start('TypeORM', orm.query);
      const [queue, id] = [new Bottleneck(), randomUUID()];
      cleanUps.push(() => queue.disconnect());
      const outside = AsyncResource.bind((tx: object) =>
        queue.schedule(() => locks.withLock(id, () => accounts.unlocked(tx, id))),
      );
      await expect(locks.withLock('order', () => orm.transaction(db, COMMITTED, outside))).rejects.toThrow(
        FROM_OUTSIDE,
      );
      expect(await accounts.ledger.count(db, id)).toBe(0);
    });

    it('fails in the manual transaction of another locked call', async () => {
      const { sql, locks, withdraw } = await connect();
      const outside = AsyncResource.bind(() => withdraw());
      const call = locks.withLock('a', () =>
        sql('BEGIN').then(() =>
          outside()
            .catch(String)
            .finally(() => sql('ROLLBACK')),
        ),
      );
      expect(await call).toMatch(UNFOLLOWED);
    });

    it('is refused in a followed transaction whose context it has lost', async () => {
      const orm = ORMS['TypeORM']!;
      const { db, locks, accounts } = await start('TypeORM', orm.query);
      const outside = AsyncResource.bind((tx: object) =>
        locks.withLock('a', () => accounts.ledger.count(db, 'a').then(() => accounts.unlocked(tx, randomUUID()))),
      );
      await expect(orm.transaction(db, COMMITTED, outside)).rejects.toThrow(FROM_OUTSIDE);
    });
  });

  if (dialect !== 'mysql') return;

  describe.each(['has', 'lacks'])('after an error, on a version of mysql2 that %s serverStatus', (version) => {
    async function begun() {
      const connected = await connect();
      if (version === 'lacks')
        Object.defineProperty(connected.connection, 'serverStatus', { get: () => undefined, set: () => undefined });
      await connected.sql('BEGIN');
      return connected;
    }

    it('a lock is not refused if a deadlock has rolled back', async () => {
      const both = [await begun(), await begun()];
      const ids = [randomUUID(), randomUUID()];
      const insert = (index: number, id: string) => both[index]!.sql(`INSERT INTO counter VALUES ('${id}', 1)`);
      for (const index of [0, 1]) await insert(index, ids[index]!);
      const errors = await Promise.all(
        [0, 1].map((index) =>
          insert(index, ids[1 - index]!).catch((error: unknown) => (error as { errno: number }).errno),
        ),
      );
      const victim = errors.indexOf(1213);
      await both[1 - victim]!.sql('ROLLBACK');
      expect([await both[victim]!.withdraw(), await both[victim]!.withdraw()]).toEqual(['paid', 'paid']);
    });

    it('a lock is not refused if the statement has committed implicitly', async () => {
      const { sql, withdraw } = await begun();
      await expect(sql('CREATE TABLE counter (id INT)')).rejects.toThrow('already exists');
      expect(await withdraw()).toBe('paid');
    });

    it('a lock writes nothing if only a row was rejected', async () => {
      const { sql, withdraw, accounts } = await begun();
      const id = randomUUID();
      await expect(sql('/* a */ INSERT INTO counter VALUES (NULL, NULL)')).rejects.toThrow('cannot be null');
      await expect(withdraw(id).finally(() => sql('COMMIT'))).rejects.toThrow(UNFOLLOWED);
      expect(await accounts.ledger.count(sql, id)).toBe(0);
    });

    it('a column is not taken for the state', async () => {
      const { sql, withdraw } = await begun();
      await sql('ROLLBACK').then(() => sql('SELECT 1 AS serverStatus'));
      expect(await withdraw()).toBe('paid');
    });

    it('a lock with a single statement fails if the transaction has survived', async () => {
      const { sql, locks } = await begun();
      await expect(sql('CALL absent()')).rejects.toThrow('absent');
      await expect(locks.withLock('a', () => sql('DO 1'))).rejects.toThrow(UNFOLLOWED);
      await sql('ROLLBACK');
    });
  });
}

// postgres.js publishes its transactions from version 4 on. test/integration/libraries has the tests of that version.
import { beforeAll, describe, expect, it } from '@jest/globals';
import { drizzle } from 'drizzle-orm/postgres-js';
import { randomUUID } from 'node:crypto';
import postgres from 'postgres';
import postgres3 from 'postgres3';
import { keepLocks } from '../../../lib/index.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { useCleanUps, useServer } from '../../support/clean-ups.js';
import { Accounts, compileBank, ONCE, race, sqlLedger } from '../../support/nest/withdrawals.js';

interface Cancellable {
  signal(signal: AbortSignal): Promise<unknown>;
}

const server = useServer(() => PostgresServer.start());
const cleanUps = useCleanUps();

beforeAll(() => server().query('CREATE TABLE counter (id text PRIMARY KEY, value int)'));

async function compile(connect: unknown, provide: 'sql' | 'drizzle' = 'sql') {
  const sql = (connect as typeof postgres)(server().url);
  cleanUps.push(() => sql.end());
  const db = drizzle({ client: sql });
  type Tx = Partial<Pick<postgres.Sql, 'unsafe'>> & Pick<typeof db, 'execute'>;
  const ledger = sqlLedger(() => ({}))(async (tx: Tx, text) => (await tx.unsafe?.(text)) ?? tx.execute(text));
  const app = await compileBank(ledger, { providers: [{ provide: 'db', useValue: provide === 'sql' ? sql : db }] });
  cleanUps.push(() => app.close());
  return { app, sql, db, accounts: app.get(Accounts) };
}

describe('postgres.js 3', () => {
  it('a transaction is refused as an argument, or as its field', async () => {
    const { app, sql, accounts } = await compile(postgres3);
    await app.init();
    for (const argument of [(tx: unknown) => tx, (tx: unknown) => ({ sql: tx })]) {
      const checkout = sql.begin((tx) => accounts.withdraw(argument(tx), randomUUID()));
      await expect(checkout).rejects.toThrow(/an argument is an open transaction.*keepLocks.*postgres\.js 4/);
    }
    await expect(sql.begin((tx) => accounts.withdrawOnce(tx, randomUUID()))).rejects.toThrow('in an open transaction');
  });

  it('the pool and a reserved connection are accepted', async () => {
    const { sql, accounts } = await compile(postgres3);
    expect(await accounts.withdraw(sql, randomUUID())).toBe('paid');
    const reserved = await sql.reserve();
    expect(await accounts.withdraw(reserved, randomUUID()).finally(() => reserved.release())).toBe('paid');
  });

  it('a lock lasts until the commit in keepLocks()', async () => {
    const { app, sql, accounts } = await compile(postgres3);
    const outcomes = race(app, (id, beforeCommit) =>
      keepLocks(() => sql.begin((tx) => accounts.withdraw(tx, id).finally(beforeCommit))),
    );
    expect(await outcomes).toEqual(ONCE);
  });

  it('a lock lasts until the commit of Drizzle', async () => {
    const { app, db, accounts } = await compile(postgres3, 'drizzle');
    const outcomes = race(app, (id, beforeCommit) =>
      db.transaction((tx: unknown) => accounts.withdraw(tx, id).finally(beforeCommit)),
    );
    expect(await outcomes).toEqual(ONCE);
  });
});

describe('postgres.js 4', () => {
  it('is followed as a provider of a module that is only compiled', async () => {
    const { app, sql, accounts } = await compile(postgres);
    const outcomes = race(app, (id, beforeCommit) =>
      sql.begin((tx) => accounts.withdraw(tx, id).finally(beforeCommit)),
    );
    expect(await outcomes).toEqual(ONCE);
  });

  it('a transaction of Drizzle keeps the methods of its promise', async () => {
    const { db } = await compile(postgres, 'drizzle');
    const declined = db.transaction(() => Promise.reject(new Error('declined')));
    await expect((declined as typeof declined & Cancellable).signal(new AbortController().signal)).rejects.toThrow(
      'declined',
    );
  });
});

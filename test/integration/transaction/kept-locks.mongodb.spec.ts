import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import type { TestingModule } from '@nestjs/testing';
import type { ClientSession, Connection } from 'mongoose';
import { keepLocks } from '../../../lib/index.js';
import { MongodbReplicaSet } from '../../../tools/servers/mongodb-replica-set.js';
import { Accounts, compileBank, ONCE, race, type Ledger } from '../../support/nest/withdrawals.js';

let set: MongodbReplicaSet;
let app: TestingModule;
let connection: Connection;
let accounts: Accounts;

const ledger: Ledger<ClientSession> = {
  count: (session, id) => connection.collection('ledger').countDocuments({ id }, { session }),
  insert: (session, id) => connection.collection('ledger').insertOne({ id }, { session }),
};

beforeAll(async () => {
  set = await MongodbReplicaSet.start({}, 1);
  app = await (await compileBank(ledger, { imports: [MongooseModule.forRoot(set.url)] })).init();
  [connection, accounts] = [app.get(getConnectionToken()), app.get(Accounts)];
  await connection.createCollection('ledger');
}, 120_000);
afterAll(async () => {
  await app?.close();
  await set?.stop();
});

type Body = (session: ClientSession) => Promise<string>;

async function inSession(started: Promise<ClientSession>, run: Body): Promise<string> {
  const session = await started;
  return run(session).finally(() => session.endSession());
}

const manually = (body: Body) =>
  inSession(connection.startSession(), (session) => {
    session.startTransaction();
    return body(session).finally(() => session.commitTransaction());
  });

describe.each<[string, (body: Body) => Promise<string>]>([
  ['connection.transaction()', (body) => connection.transaction(body)],
  ['withTransaction()', (body) => inSession(connection.startSession(), (session) => session.withTransaction(body))],
  ['useDb()', (body) => connection.useDb('other').transaction(body)],
  ['getClient()', (body) => connection.getClient().withSession((session) => session.withTransaction(body))],
  ['keepLocks()', (body) => keepLocks(() => manually(body))],
])('in a transaction of %s', (_, transaction) => {
  it.each([
    ['withdraw', ONCE],
    ['withdrawIgnoring', ['paid', 'paid']],
  ] as const)('%s() gives %j', async (method, outcomes) => {
    const checkout = (id: string, beforeCommit: () => Promise<void>) =>
      transaction((session) => accounts[method](session, id).finally(beforeCommit));
    expect(await race(app, checkout)).toEqual(outcomes);
  });

  it('an idempotent call is refused', async () => {
    await expect(transaction((session) => accounts.withdrawOnce(session, 'a'))).rejects.toThrow('onceInTransaction()');
  });
});

it('a transaction that the driver retries keeps its lock, and can use it again', async () => {
  const balances = connection.collection('balances');
  let attempts = 0;
  const outcomes = await race(app, async (id, beforeCommit) => {
    await balances.updateOne({ id }, { $setOnInsert: { withdrawals: 0 } }, { upsert: true });
    return connection.transaction(async (session) => {
      attempts += 1;
      await balances.findOne({ id }, { session });
      const outcome = await accounts.withdraw(session, id);
      await balances.updateOne({ id }, { $inc: { withdrawals: 1 } }, { session });
      await beforeCommit();
      return outcome;
    });
  });
  expect({ outcomes, attempts }).toEqual({ outcomes: ONCE, attempts: 3 });
});

it('a session is refused only while it has a transaction that was begun manually', async () => {
  await expect(manually((session) => accounts.withdraw({ session }, 'b'))).rejects.toThrow('keepLocks');
  expect(await inSession(connection.startSession(), (session) => accounts.withdraw(session, 'b'))).toBe('paid');
});

import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import type { TestingModule } from '@nestjs/testing';
import { MongoClient } from 'mongodb';
import { MongoClient as MongoClient5 } from 'mongodb5';
import { MongoClient as MongoClient6 } from 'mongodb6';
import { Schema, type ClientSession, type Connection } from 'mongoose';
import { keepLocks, LockService, type LockOptions } from '../../../lib/index.js';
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
  app = await (
    await compileBank(ledger, { imports: [MongooseModule.forRoot(set.url), EventEmitterModule.forRoot()] })
  ).init();
  [connection, accounts] = [app.get(getConnectionToken()), app.get(Accounts)];
  await connection.createCollection('ledger');
}, 120_000);
afterAll(async () => {
  await app?.close();
  await set?.stop();
});

const withdraw = (session: ClientSession, id: string, options: LockOptions = {}) =>
  app.get(LockService).withLock(`account:${id}`, options, () => accounts.unlocked(session, id));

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

  it('a lock is refused after a read, unless the transaction already has its key', async () => {
    const id = crypto.randomUUID();
    const late = transaction((session) => ledger.count(session, id).then(() => withdraw(session, id)));
    await expect(late).rejects.toThrow(/snapshot from before the lock.*ignoreSnapshot/);
    expect(await transaction((session) => withdraw(session, id).then(() => withdraw(session, id)))).toBe(ONCE[1]);
  });

  it('a lost lock prevents the commit', async () => {
    const id = crypto.randomUUID();
    const lose = () => app.get(LockService).forceRelease(`account:${id}`);
    await expect(transaction((session) => withdraw(session, id).finally(lose))).rejects.toThrow('not committed');
    expect(await connection.collection('ledger').countDocuments({ id })).toBe(0);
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
      const outcome = await withdraw(session, id, { ignoreSnapshot: true });
      await balances.updateOne({ id }, { $inc: { withdrawals: 1 } }, { session });
      await beforeCommit();
      return outcome;
    });
  });
  expect({ outcomes, attempts }).toEqual({ outcomes: ONCE, attempts: 3 });
});

it("a locked listener does not inherit its sender's session from transactionAsyncLocalStorage", async () => {
  const [emitter, Mail] = [app.get(EventEmitter2), connection.model('Mail', new Schema({}))];
  await Mail.init();
  connection.base.set('transactionAsyncLocalStorage', true);
  const { promise: sent, resolve } = Promise.withResolvers();
  emitter.once('paid', () => resolve(app.get(LockService).withLock('mail', () => Mail.create({}))));
  await connection.transaction(() => Mail.create({}).then(() => emitter.emit('paid')));
  await sent.finally(() => connection.base.set('transactionAsyncLocalStorage', false));
  expect(await Mail.countDocuments()).toBe(2);
});

it('a session is refused only while it has a transaction that was begun manually', async () => {
  await expect(manually((session) => accounts.withdraw({ session }, 'b'))).rejects.toThrow('keepLocks');
  expect(await inSession(connection.startSession(), (session) => accounts.withdraw(session, 'b'))).toBe('paid');
});

describe.each([
  ['the latest driver', MongoClient],
  ['driver 5', MongoClient5],
  ['driver 6', MongoClient6],
] as [string, typeof MongoClient][])('a client of %s that is no provider', (_, Client) => {
  let client: MongoClient;
  beforeAll(async () => void (client = await Client.connect(set.url)));
  afterAll(() => client.close());

  const transaction = (body: (insert: () => Promise<unknown>) => Promise<unknown>, id: string) =>
    client.withSession({ causalConsistency: false }, (session) =>
      session.withTransaction(() => body(() => client.db().collection('ledger').insertOne({ id }, { session }))),
    );
  const rows = (id: string) => client.db().collection('ledger').countDocuments({ id });

  it('needs keepLocks(), or a lock around its transaction', async () => {
    const [locks, id] = [app.get(LockService), crypto.randomUUID()];
    const locked = () => transaction((insert) => locks.withLock(id, insert), id);
    await expect(locked()).rejects.toThrow('keepLocks');
    await keepLocks(locked);
    await locks.withLock(id, () => transaction((insert) => insert(), id));
    expect(await rows(id)).toBe(2);
  });

  it('does not commit in keepLocks() after a loss', async () => {
    const [locks, id] = [app.get(LockService), crypto.randomUUID()];
    const call = () => transaction((insert) => locks.withLock(id, insert).then(() => locks.forceRelease(id)), id);
    await expect(keepLocks(call)).rejects.toMatchObject({ code: 'LOCK_LOST' });
    expect(await rows(id)).toBe(0);
  });
});

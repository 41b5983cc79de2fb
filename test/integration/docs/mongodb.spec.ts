// Runs the examples of the MongoDB page, in two applications.
import { afterAll, afterEach, expect, it, jest } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { getModelToken, MongooseModule, SchemaFactory } from '@nestjs/mongoose';
import { Test } from '@nestjs/testing';
import type { Model } from 'mongoose';
import { LockService } from 'nestjs-distributed-lock';
import { IdempotencyService } from 'nestjs-distributed-lock/idempotency';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { examples, importAll, importedNames, runnable } from '../../support/documentation.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { Gate } from '../../support/time.js';

const cleanUps = useCleanUps();
const server = await MongodbServer.start();
afterAll(() => server.stop());
afterEach(() => void jest.restoreAllMocks());

const page = examples('ts').filter(({ file }) => file === 'docs/stores/mongodb.md');

async function start() {
  const classes: Record<string, Type> = {};
  for (const example of page) {
    const scope = { ...(await importAll(importedNames(example.code))), process: { env: { MONGODB_URI: server.url } } };
    Object.assign(classes, await (runnable(example, scope) as () => Promise<object>)());
  }
  const { AppModule, Account, AccountsService } = classes as Record<'AppModule' | 'Account' | 'AccountsService', Type>;
  const model = MongooseModule.forFeature([{ name: Account.name, schema: SchemaFactory.createForClass(Account) }]);
  const module = Test.createTestingModule({ imports: [AppModule, model], providers: [AccountsService] });
  const app = await (await module.setLogger(silent).compile()).init();
  cleanUps.push(() => app.close());
  return {
    app,
    accounts: app.get<Model<{ balance: number }>>(getModelToken(Account.name)),
    service: app.get<unknown, { deposit(id: string, amount: number): Promise<void> }>(AccountsService),
  };
}

it('concurrent deposits are all kept, and the account can be sent as JSON', async () => {
  const [a, b] = [await start(), await start()];
  const { id } = await a.accounts.create({ balance: 0 });
  await Promise.all([a, b].flatMap(({ service }) => Array.from({ length: 10 }, () => service.deposit(id, 1))));
  expect(JSON.parse(JSON.stringify(await a.accounts.findById(id)))).toMatchObject({ balance: 20 });
  await expect(a.service.deposit('0'.repeat(24), 1)).rejects.toMatchObject({ status: 404 });
});

it.each(['findByIdAndUpdate', 'updateOne'] as const)(
  'a holder that loses its lock before %s() cannot overwrite the next one',
  async (method) => {
    const [stale, next] = [await start(), await start()];
    const { id } = await stale.accounts.create({ balance: 100 });
    const gate = new Gate();
    const original = stale.accounts[method].bind(stale.accounts) as (...args: unknown[]) => unknown;
    const paused = (...args: unknown[]) => gate.pass().then(() => original(...args));
    jest.spyOn(stale.accounts, method).mockImplementation(paused as never);

    const deposit = stale.service.deposit(id, 1);
    await gate.reached;
    await next.app.get(LockService).forceRelease(`account:${id}`);
    await next.service.deposit(id, 10);
    gate.open();
    await expect(deposit).rejects.toMatchObject({ status: 409 });
    expect(await next.accounts.findById(id)).toMatchObject({ balance: 110 });
  },
);

it('a result is replayed by the other application', async () => {
  const [a, b] = [await start(), await start()];
  expect(await a.app.get(IdempotencyService).run('payment:7', () => 'first')).toBe('first');
  expect(await b.app.get(IdempotencyService).run('payment:7', () => 'repeat')).toBe('first');
});

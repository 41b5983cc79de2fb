import { afterEach, beforeEach, expect, it } from '@jest/globals';
import { Test, type TestingModule } from '@nestjs/testing';
import { LockModule } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import { Database } from '../../../sample-app/src/database/database.js';
import { AccountRepository } from '../../../sample-app/src/points/account.repository.js';
import { TransferService } from '../../../sample-app/src/points/transfer.service.js';

let app: TestingModule;

beforeEach(async () => {
  app = await Test.createTestingModule({
    imports: [LockModule.forRoot({ store: memoryStore({ singleProcess: true }) })],
    providers: [TransferService, AccountRepository, { provide: Database, useValue: new Database(':memory:') }],
  }).compile();
  await app.init();
});
afterEach(() => app.close());

const send = (to: string, points: number) => app.get(TransferService).transfer({ id: '1', from: 'ann', to, points });
const balances = () => Promise.all(['ann', 'bob'].map((id) => app.get(AccountRepository).points(id)));

it.each([
  ['ann', 10, 400],
  ['nobody', 10, 404],
  ['bob', 101, 409],
])('a transfer from ann to %s of %d points fails with %d and changes nothing', async (to, points, status) => {
  await expect(send(to, points)).rejects.toMatchObject({ status });
  expect(await balances()).toEqual([100, 100]);
});

it("a sender cannot use up the id of another sender's transfer", async () => {
  await app.get(TransferService).transfer({ id: '1', from: 'bob', to: 'ann', points: 1 });
  await send('bob', 30);
  expect(await balances()).toEqual([71, 129]);
});

it('another transfer with a used id fails, instead of succeeding without effect', async () => {
  await send('bob', 1);
  await expect(send('bob', 30)).rejects.toMatchObject({ status: 409 });
  expect(await balances()).toEqual([99, 101]);
});

it('a retried transfer succeeds although the first attempt emptied the account', async () => {
  await send('bob', 100);
  await send('bob', 100);
  expect(await balances()).toEqual([0, 200]);
});

import { afterEach, beforeEach, expect, it } from '@jest/globals';
import { Database } from '../../../sample-app/src/database/database.js';
import { AccountRepository } from '../../../sample-app/src/points/account.repository.js';
import type { TransferDto } from '../../../sample-app/src/points/transfer.dto.js';
import type { Run } from '../../../tools/demo/src/harness/play.js';
import { transfer } from '../../../tools/demo/src/scenarios/transfer.js';

let db: Database;

beforeEach(async () => {
  db = new Database(':memory:');
  await db.onModuleInit();
});
afterEach(() => db.destroy());

/** Plays the scenario in sequence. The first transfers of each sender are recorded, but change no balance. */
async function faultsAfterLosing(lost: { ann: number; bob: number }): Promise<number> {
  const accounts = new AccountRepository(db);
  const apply = async (sent: TransferDto): Promise<object> => {
    const { from, to } = sent;
    const points = (lost[from.startsWith('ann') ? 'ann' : 'bob'] -= 1) >= 0 ? 0 : sent.points;
    const [source, target] = [await accounts.points(from), await accounts.points(to)];
    await accounts.write({ [from]: source - points, [to]: target + points }, sent);
    return { status: 201 };
  };
  let last = Promise.resolve({});
  const post = (_path: string, sent: TransferDto) => (last = last.then(() => apply(sent)));
  const run = { db, quick: false, step: () => undefined, watch: () => undefined, post };
  return (await transfer.play(run as unknown as Run, 'unprotected')).faults;
}

it('finds no fault if no update is lost', async () => {
  expect(await faultsAfterLosing({ ann: 0, bob: 0 })).toBe(0);
});

it('finds a fault however many updates in the other direction are lost too', async () => {
  for (let ann = 0; ann <= 60; ann += 1) expect(await faultsAfterLosing({ ann, bob: 1 })).toBeGreaterThan(0);
});

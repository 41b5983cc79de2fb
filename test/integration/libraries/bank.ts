import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import * as fc from 'fast-check';
import { randomUUID } from 'node:crypto';
import { LIBRARIES, type Address } from '../../support/orms/libraries.mjs';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { BankCommands, BankConfig, Transfer } from './bank.worker.js';

const PROCESSES = 3;
const ACCOUNTS = 5;
const TRANSFERS_PER_PROCESS = 4;
const ROUNDS: readonly Transfer['begins'][] = ['lock', 'fenced lock', 'once'];
const OPENING_BALANCE = 1_000;

/**
 * Defines Jepsen's bank test: processes transfer money by reading and then writing, and none is created or lost. Each
 * round starts with new pools, as after a deploy, and the isolation level is the server's default.
 */
export function bank(dialect: BankConfig['dialect'], address: () => Address, names: readonly string[]): void {
  describe('transfers between accounts from several processes', () => {
    const table = (): string => [address().schema ?? [], 'account'].flat().join('.');
    let workers: WorkerProcess<BankCommands>[] = [];

    beforeAll(async () => {
      const config: BankConfig = { dialect, address: address(), table: table() };
      const launch = () => WorkerProcess.launch<BankCommands>('test/integration/libraries/bank.worker.ts', config);
      workers = await Promise.all(Array.from({ length: PROCESSES }, launch));
    }, 120_000);
    afterAll(() => Promise.all(workers.map((worker) => worker.kill())));

    async function query(text: string): Promise<Record<string, unknown>[]> {
      const library = await LIBRARIES[dialect]['TypeORM']!(address());
      return library.transaction((_, sql) => sql(text)).finally(() => library.close());
    }

    it.each(names)('keep the total, and every balance, with new pools of %s', async (name) => {
      const run = randomUUID();
      const accounts = Array.from({ length: ACCOUNTS }, (_, index) => `${run}:${index}`);
      const expected = Object.fromEntries(accounts.map((id) => [id, OPENING_BALANCE]));
      const rows = accounts.map((id) => `('${id}', ${OPENING_BALANCE})`);
      await query(`INSERT INTO ${table()} (id, balance) VALUES ${rows.join(', ')}`);
      const pairs = fc.shuffledSubarray(accounts, { minLength: 2, maxLength: 2 });
      const plan = await fc.sample(fc.tuple(pairs, fc.integer({ min: 1, max: 50 })), {
        numRuns: ROUNDS.length * PROCESSES * TRANSFERS_PER_PROCESS,
        seed: Number(process.env['FAULT_SEED'] ?? 1),
      });

      for (const begins of ROUNDS) {
        await Promise.all(workers.map(({ remote }) => remote.open(name)));
        const next = (): Transfer[] =>
          plan.splice(0, TRANSFERS_PER_PROCESS).map(([pair, amount]) => {
            const [from, to] = pair as [string, string];
            expected[from]! -= amount;
            expected[to]! += amount;
            return { id: randomUUID(), from, to, amount, begins };
          });
        await Promise.all(workers.map(({ remote }) => remote.run(next())));

        const found = await query(`SELECT id, balance FROM ${table()} WHERE id LIKE '${run}:%'`);
        const balances = found.map(({ id, balance }) => [id, Number(balance)] as const);
        expect(balances.reduce((total, [, balance]) => total + balance, 0)).toBe(ACCOUNTS * OPENING_BALANCE);
        expect(Object.fromEntries(balances)).toEqual(expected);
      }
    });
  });
}

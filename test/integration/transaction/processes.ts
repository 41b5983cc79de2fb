import { randomUUID } from 'node:crypto';
import { describe, expect, it } from '@jest/globals';
import { useCleanUps } from '../../support/clean-ups.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { CounterCommands, CounterConfig } from './counter.worker.js';

const TRANSACTIONS = 50;

interface Server {
  /** The URL of a database that has the table `counter`. */
  url(): string;
  /** Resolves when `count` sessions wait for a lock. */
  untilBlocked(count: number): Promise<void>;
}

/** Defines the tests of one mode in which each transaction has its own process. */
export function acrossProcesses(mode: CounterConfig['mode'], server: Server): void {
  describe('across processes', () => {
    const cleanUps = useCleanUps();

    async function threeProcesses() {
      const config: CounterConfig = { url: server.url(), mode, id: randomUUID() };
      const launch = async () => {
        const worker = await WorkerProcess.launch<CounterCommands>(
          'test/integration/transaction/counter.worker.ts',
          config,
        );
        cleanUps.push(() => worker.kill());
        return worker;
      };
      const workers = await Promise.all([launch(), launch(), launch()]);
      await workers[0].remote.sql(`INSERT INTO counter (id, value) VALUES ('${config.id}', 0)`);
      return workers;
    }

    it('loses no update', async () => {
      const workers = await threeProcesses();
      await Promise.all(
        workers.map(async ({ remote }) => {
          for (let turn = 0; turn < TRANSACTIONS; turn += 1) {
            await remote.increment(false);
            // Half of the transactions roll back, which must also release the lock.
            await remote.sql(turn % 2 === 0 ? 'COMMIT' : 'ROLLBACK');
          }
        }),
      );
      expect(await workers[0].remote.read()).toBe((workers.length * TRANSACTIONS) / 2);
    });

    it('undoes the write of a killed holder, and serves its waiters in turn with larger tokens', async () => {
      const [holder, ...waiters] = await threeProcesses();
      // On InnoDB, the rollback of a key's first holder can deadlock its waiters. mysql.spec.ts covers that case.
      await holder.remote.increment(false);
      await holder.remote.sql('COMMIT');
      const killedToken = BigInt(await holder.remote.increment(true));
      const waiting = waiters.map(async ({ remote }) => {
        const token = BigInt(await remote.increment(true));
        await remote.sql('COMMIT');
        return token;
      });
      await server.untilBlocked(waiters.length);

      await holder.kill();

      for (const token of await Promise.all(waiting)) expect(token).toBeGreaterThan(killedToken);
      expect(await waiters[0].remote.read()).toBe(1 + waiters.length);
    });
  });
}

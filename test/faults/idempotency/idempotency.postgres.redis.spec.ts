// Ten callbacks, each delivered fifty times and more, to three processes that are killed and paused meanwhile. Both
// servers restart too.
import { expect, test } from '@jest/globals';
import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { postgresSchema } from '../../../lib/stores/sql/postgres/index.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';
import { say } from '../../support/workers/say.js';
import { faultDuration, faultSeed, SeededRandom } from '../../support/workers/seeded-random.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands, Config, Mechanism } from './idempotency.worker.js';

const CALLBACKS = 10;
const DELIVERIES = 50;
const DURATION = faultDuration(5_000);

test(
  'each callback takes effect once, and every delivery gets the same response',
  async () => {
    const seed = faultSeed();
    const random = new SeededRandom(seed);
    // The number of retries depends on timing, and must not change the sequence of faults.
    const traffic = new SeededRandom(seed + 1);
    // Nothing that either server has confirmed may be lost by its restart.
    const [postgres, redis] = await Promise.all([PostgresServer.start(), RedisServer.start({ persist: true })]);
    const database = new pg.Pool({ connectionString: postgres.url });
    database.on('error', () => undefined);
    const workers: WorkerProcess<Commands>[] = [];
    const config: Config = { postgres: postgres.url, redis: redis.url, seed };
    const start = async () =>
      void workers.push(await WorkerProcess.launch<Commands>('test/faults/idempotency/idempotency.worker.ts', config));
    const answers: { callback: string; by: Mechanism; answer: string }[] = [];
    let delivering = true;

    /** Retries until there is a response, as a payment provider does. */
    const deliver = async (callback: string, by: Mechanism): Promise<void> => {
      await sleep(traffic.between(0, DURATION));
      const deadline = performance.now() + 60_000;
      for (;;) {
        try {
          answers.push({ callback, by, answer: await traffic.pick(workers).remote.deliver(callback, by) });
          return;
        } catch (error) {
          if (performance.now() > deadline) throw error;
          await sleep(100);
        }
      }
    };
    let kills = 0;
    let restarts = 0;
    const strike = async (): Promise<void> => {
      while (delivering) {
        await sleep(random.between(300, 900));
        const worker = random.pick(workers);
        const fault = random.next();
        if (fault < 0.35) {
          await random.pick([postgres, redis]).restart();
          restarts += 1;
        } else if (fault < 0.7) {
          workers.splice(workers.indexOf(worker), 1);
          await worker.kill();
          kills += 1;
          await start();
        } else {
          worker.pause();
          await sleep(random.between(200, 1_500));
          worker.resume();
        }
      }
    };

    try {
      for (const text of postgresSchema({ feature: 'once' })) await database.query(text);
      await database.query('CREATE TABLE effect (callback text NOT NULL, answer text NOT NULL)');
      await Promise.all([start(), start(), start()]);
      const deliveries = Array.from({ length: CALLBACKS * DELIVERIES }, (_, index) =>
        String(index % CALLBACKS),
      ).flatMap((callback) => [deliver(callback, 'transaction'), deliver(callback, 'decorator')]);
      // The last fault must end before the clean-up, also when a delivery fails.
      await Promise.all([Promise.allSettled(deliveries).then(() => (delivering = false)), strike()]);
      await Promise.all(deliveries);

      const client = new Redis(redis.url);
      const inFlight = async () => {
        const records = await client.keys('idempotency:record:*');
        expect(records).toHaveLength(CALLBACKS);
        return (await Promise.all(records.map((record) => client.hexists(record, 'owner')))).includes(1);
      };
      // A process that was killed has left a lease, which ends by itself.
      await until(async () => !(await inFlight()), 30_000).finally(() => client.disconnect());

      const { rows } = await database.query<{ callback: string; count: string }>(
        'SELECT callback, count(*) FROM effect GROUP BY callback ORDER BY callback',
      );
      const effects = (by: string) =>
        rows.filter(({ callback }) => callback.startsWith(by)).map(({ count }) => Number(count));
      const repeated = effects('decorator').reduce((sum, count) => sum + count - 1, 0);
      say(
        `idempotency, FAULT_SEED=${seed}: ${answers.length} deliveries of ${CALLBACKS} callbacks, ${kills} processes killed, ${restarts} restarts of a server; ` +
          `by decorator ${repeated} bodies ran again`,
      );
      expect({ seed, effects: effects('transaction') }).toEqual({ seed, effects: Array(CALLBACKS).fill(1) });
      // Between the effect and its record there is a gap, which a kill or a pause may hit.
      expect(effects('decorator')).toHaveLength(CALLBACKS);
      for (const by of ['transaction', 'decorator'] as const) {
        for (let callback = 0; callback < CALLBACKS; callback += 1) {
          const given = answers.filter((answer) => answer.by === by && answer.callback === String(callback));
          expect({ seed, by, answers: new Set(given.map(({ answer }) => answer)).size }).toEqual({
            seed,
            by,
            answers: 1,
          });
        }
      }
    } finally {
      await Promise.all(workers.map((worker) => worker.kill()));
      await database.end();
      await Promise.all([postgres.stop(), redis.stop()]);
    }
  },
  DURATION + 120_000,
);

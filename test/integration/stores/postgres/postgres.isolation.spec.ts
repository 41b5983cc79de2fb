import { afterAll, expect, test } from '@jest/globals';
import { postgresStore } from '../../../../lib/stores/sql/postgres/index.js';
import { PostgresBackend } from '../../../support/stores/postgres-backend.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { TestEngine } from '../../../support/test-engine.js';

const ENGINES = 4;
const TRIES = 30;

const backend = await PostgresBackend.start();
afterAll(() => backend.stop());

test.each(['repeatable read', 'serializable'])(
  'contention is not reported as an outage when the default isolation level is %s',
  async (isolation) => {
    const database = `isolation_${isolation.replace(' ', '_')}`;
    await backend.query(`CREATE DATABASE ${database}`);
    await backend.query(`ALTER DATABASE ${database} SET default_transaction_isolation = '${isolation}'`);
    const connection = new URL(backend.directUrl);
    connection.pathname = `/${database}`;
    const engines = Array.from(
      { length: ENGINES },
      () => new TestEngine(postgresStore({ connection: connection.href, ...TIMEOUTS })),
    );
    const outcomes = { held: 0, contended: 0 };
    let holders = 0;
    try {
      for (const { engine } of engines) await engine.open();
      const work = engines.map(async (engine) => {
        for (let tried = 0; tried < TRIES; tried += 1) {
          try {
            const hold = await engine.acquire('hot', { wait: 0 });
            expect((holders += 1)).toBe(1);
            outcomes.held += 1;
            await new Promise(setImmediate);
            holders -= 1;
            await hold.release();
          } catch (error) {
            expect(String(error)).toMatch(/^LockContendedError: "hot" is locked by (test|another owner);/);
            outcomes.contended += 1;
          }
        }
      });
      await Promise.all(work);
    } finally {
      for (const engine of engines) await engine.close();
    }
    expect(outcomes.contended).toBeGreaterThan(0);
    expect(outcomes.held).toBeGreaterThan(0);
  },
);

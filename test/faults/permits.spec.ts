import { test } from '@jest/globals';
import { Chaos, processFaults } from '../support/workers/chaos.js';
import { assertSound } from '../support/workers/chaos-report.js';
import { FaultRun } from '../support/workers/fault-run.js';
import { FAULT_STORES } from '../support/workers/fault-stores.js';
import { faultDuration, faultSeed } from '../support/workers/seeded-random.js';

const seed = faultSeed();
const DURATION = faultDuration(3_000);
const options = {
  keys: ['export', 'catalogue'],
  callers: 4,
  // Three permits, any number of readers, and a writer now and then.
  limits: [3, 3, 3, 0, 0, 1],
  ttl: 1_000,
  wait: 5_000,
  hold: [0, 40],
  longHolds: 0.04,
  pause: 20,
} as const;

test.each(FAULT_STORES)(
  '%s: never more holders than each allows, whatever happens to processes',
  async (name, start) => {
    const { location, stop } = await start();
    const run = new FaultRun(location);
    try {
      await run.start(3, options);
      await run.untilAllAcquire(5);
      const chaos = new Chaos(run, options, seed);
      await chaos.rage(processFaults, DURATION);
      await run.untilAllAcquire(5);
      const reports = await run.stop();
      assertSound(chaos, `permits on ${name}`, seed, reports, 30);
    } finally {
      await run.end();
      await stop();
    }
  },
  DURATION + 120_000,
);

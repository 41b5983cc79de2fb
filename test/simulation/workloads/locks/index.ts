import { findViolation, type Workload } from '../workload.js';
import { Driver } from './driver.js';
import { plans } from './plan.js';
import { SAFETY_INVARIANTS, STATE_INVARIANTS } from './safety-invariants.js';
import { SHUTDOWN_INVARIANTS } from './shutdown-invariants.js';
import { UNDISTURBED_INVARIANTS, WAITING_INVARIANTS } from './waiting-invariants.js';

/** Calls of `withLock()`, `acquire()`, `tryAcquire()` and `forceRelease()` with random options, on a few keys. */
export const lockWorkloads = plans.map((plan): Workload => (world) => {
  const driver = new Driver(world, plan);
  const { records } = driver;
  driver.start();
  return {
    afterStep() {
      driver.sampleLeases();
      return findViolation(STATE_INVARIANTS, records);
    },
    atEnd: () =>
      findViolation(SAFETY_INVARIANTS, records) ??
      findViolation(WAITING_INVARIANTS, records) ??
      findViolation(SHUTDOWN_INVARIANTS, records) ??
      (records.undisturbed ? findViolation(UNDISTURBED_INVARIANTS, records) : undefined),
  };
});

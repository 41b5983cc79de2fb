import * as fc from 'fast-check';
import { isLockError, type Lock } from '../../../../lib/index.js';
import type { Environment } from '../../environment.js';
import type { Process } from '../../model/process.js';
import { findViolation, type Invariant, type Workload } from '../workload.js';

const TICKS = 25;
const PERIOD_MS = 300;
const PROCESSES = 3;
const MAX_CLOCK_SKEW_MS = 2_000;
/** Outlasts all faults of an environment, so no tick may be missed. */
const LONG_DELAY_MS = 14_000;
/** Lets claims expire while other processes are still paused or cut off. */
const SHORT_DELAY_MS = 1_000;
/** Outlasts all faults of an environment, so no run loses its lock. */
const TTL_MS = 20_000;

interface TickRecord {
  readonly time: number;
  readonly startedOn: string[];
  called: boolean;
  /** A process ended before the start, or a fault outlasted `maxDelay`. */
  mayBeLost: boolean;
  /** It was skipped for a lock that another tick may have held. */
  mayOverlap: boolean;
  /** It started while another run had the same lock. */
  hasOverlapped: boolean;
}

const plans = fc.record({
  maxDelay: fc.constantFrom(LONG_DELAY_MS, LONG_DELAY_MS, SHORT_DELAY_MS),
  // With a lock for each tick, only a tick's own request can make its key look taken.
  lock: fc.constantFrom('none', 'per job', 'per tick', 'per tick'),
  duration: fc.constantFrom(0, 50, 700),
  instances: fc.array(
    fc.record({
      behind: fc.constantFrom(0, 0, 3, 500, MAX_CLOCK_SKEW_MS),
      // Together with the environment's shutdowns, a late start is a rolling deploy.
      firstTick: fc.constantFrom(0, 0, 3, 8),
    }),
    { minLength: PROCESSES, maxLength: PROCESSES },
  ),
});

const INVARIANTS: Record<string, Invariant<readonly TickRecord[]>> = {
  'no tick starts twice': (ticks) =>
    ticks.filter(({ startedOn }) => startedOn.length > 1).map((tick) => JSON.stringify(tick)),
  'no tick is missed': (ticks) =>
    ticks
      .filter((tick) => tick.called && !tick.mayBeLost && !tick.mayOverlap && tick.startedOn.length === 0)
      .map((tick) => JSON.stringify(tick)),
  'no runs overlap': (ticks) => ticks.filter(({ hasOverlapped }) => hasOverlapped).map((tick) => JSON.stringify(tick)),
};

/** Only lease stores promise one start per tick. */
function withLeaseStore(environment: Environment): Environment {
  const store = environment.store === 'session' ? 'queue' : environment.store;
  return { ...environment, store, processes: PROCESSES };
}

/** One job, scheduled by processes whose clocks differ. */
export const jobWorkloads = plans.map(({ maxDelay, lock, duration, instances }): Workload => {
  const options = {
    maxDelay,
    maxClockSkew: MAX_CLOCK_SKEW_MS,
    ...(lock !== 'none' && { withoutOverlapping: true, ttl: TTL_MS }),
  };

  /** @param runs the locks of the runs so far */
  async function fire(process: Process, tick: TickRecord, runs: Lock[]): Promise<void> {
    const { host, locks } = process;
    if (process.shutdownAt !== Infinity) return;
    tick.called = true;
    try {
      const key = lock === 'per tick' ? `job:${tick.time}` : 'job';
      await locks.runJob(key, { ...options, tick: new Date(tick.time) }, () => {
        host.log(`starts tick ${tick.time}`);
        tick.startedOn.push(host.name);
        tick.hasOverlapped = runs.some((run) => run.key === key && run.held);
        if (lock !== 'none') runs.push(locks.current()!);
        return host.sleep(duration);
      });
    } catch (error) {
      const isOutOfTime = host.now() >= process.shutdownAt + process.shutdownTimeout;
      if (isLockError(error, 'LOCK_SHUTDOWN') && isOutOfTime) tick.mayBeLost = true;
      else if (!isLockError(error, 'LOCK_UNAVAILABLE')) throw error;
    }
    if (maxDelay === SHORT_DELAY_MS && process.wallClock() >= tick.time + maxDelay) tick.mayBeLost = true;
  }

  const workload: Workload = (world) => {
    const ticks = Array.from({ length: TICKS }, (_, index): TickRecord => ({
      time: index * PERIOD_MS,
      startedOn: [],
      called: false,
      mayBeLost: false,
      mayOverlap: false,
      hasOverlapped: false,
    }));
    const runs: Lock[] = [];
    for (const [index, { behind, firstTick }] of instances.entries()) {
      const process = world.process(index);
      process.clockOffset = -behind;
      process.locks.on('jobSkipped', ({ reason, scheduledAt }) => {
        if (reason === 'overlap' && lock === 'per job') ticks[scheduledAt! / PERIOD_MS]!.mayOverlap = true;
      });
      for (const tick of ticks.slice(firstTick)) {
        world.spawn(`tick ${tick.time}`, () =>
          process.host.sleep(tick.time + behind).then(() => fire(process, tick, runs)),
        );
      }
    }
    return { afterStep: () => undefined, atEnd: () => findViolation(INVARIANTS, ticks) };
  };
  return Object.assign(workload, { restrict: withLeaseStore });
});

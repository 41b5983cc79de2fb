import type { Attributes, Counter, Histogram, Meter, UpDownCounter } from '@opentelemetry/api';
import type {
  HoldTrace,
  LockTelemetrySource,
  LockTracer,
  TracedLock,
  WaitTrace,
} from '../../core/engine/reporting/lock-telemetry.js';
import { ATTRIBUTE, type Describe } from './attributes.js';

/** The definition of an instrument, used both to create it and to check the documentation. */
export interface LockMetric {
  readonly kind: 'counter' | 'histogram' | 'up-down counter';
  /** The UCUM unit. */
  readonly unit: string;
  readonly description: string;
  /** Attributes beyond store, backend and template. */
  readonly attributes?: readonly string[];
  readonly buckets?: readonly number[];
}

const WAIT_BUCKETS = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60];
// Holds last longer than waits; the largest buckets cover batch jobs.
const HOLD_BUCKETS = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1800];

const durationsOf = (buckets: readonly number[], description: string): LockMetric => ({
  kind: 'histogram',
  unit: 's',
  description,
  attributes: [ATTRIBUTE.outcome],
  buckets,
});
const counterOf = (unit: string, description: string): LockMetric => ({ kind: 'counter', unit, description });
const levelOf = (unit: string, description: string): LockMetric => ({ kind: 'up-down counter', unit, description });

export const LOCK_METRICS = {
  'distributed_lock.wait.duration': durationsOf(
    WAIT_BUCKETS,
    'Time that calls waited for a lock, until they acquired it or gave up',
  ),
  'distributed_lock.hold.duration': durationsOf(
    HOLD_BUCKETS,
    'How long locks were held, until they were released or lost',
  ),
  'distributed_lock.acquired': {
    ...counterOf('{lock}', 'Locks that were acquired'),
    attributes: [ATTRIBUTE.handedOff],
  },
  'distributed_lock.contended': counterOf('{call}', 'Calls that gave up because another owner held the key'),
  'distributed_lock.unavailable': counterOf('{call}', 'Calls that gave up because the store did not respond'),
  'distributed_lock.lost': counterOf('{lock}', 'Locks that ended before they were released'),
  'distributed_lock.renewals': counterOf('{renewal}', 'Renewals of leases, by the watchdog or by extend()'),
  'distributed_lock.renewal_failures': counterOf(
    '{renewal}',
    'Renewals that got no reply; each is retried while the lock is valid',
  ),
  'distributed_lock.release_failures': counterOf(
    '{release}',
    'Releases that got no reply; each is retried in the background',
  ),
  'distributed_lock.job.calls': {
    ...counterOf('{call}', 'Job invocations, by outcome: started, or the reason for skipping'),
    attributes: [ATTRIBUTE.outcome],
  },
  'distributed_lock.job.runs': {
    ...counterOf('{run}', 'Job runs that have ended, by outcome: succeeded, retrying or failed'),
    attributes: [ATTRIBUTE.outcome],
  },
  'distributed_lock.held': levelOf('{lock}', 'Locks that this process currently holds'),
  'distributed_lock.waiters': levelOf('{call}', 'Calls in this process that are waiting for a lock'),
};

type LockMetricName = keyof typeof LOCK_METRICS;

const FAILED_WAITS = ['contended', 'unavailable'] as const;
const COUNTED = [
  ['renewed', 'distributed_lock.renewals'],
  ['renewalFailed', 'distributed_lock.renewal_failures'],
  ['releaseFailed', 'distributed_lock.release_failures'],
] as const;
const FAILURES = ['contended', 'unavailable', 'lost', 'renewal_failures', 'release_failures'] as const;

export function meterEvents(source: LockTelemetrySource, meter: Meter, describe: Describe): void {
  const counter = (name: LockMetricName): Counter => meter.createCounter(name, LOCK_METRICS[name]);
  const histogram = (name: LockMetricName): Histogram => {
    const { unit, description, buckets = [] } = LOCK_METRICS[name];
    return meter.createHistogram(name, { unit, description, advice: { explicitBucketBoundaries: [...buckets] } });
  };
  const waits = histogram('distributed_lock.wait.duration');
  const holds = histogram('distributed_lock.hold.duration');
  const acquired = counter('distributed_lock.acquired');
  const lost = counter('distributed_lock.lost');
  const record = (duration: Histogram, ms: number, attributes: Attributes, outcome: string): void =>
    duration.record(ms / 1000, { ...attributes, [ATTRIBUTE.outcome]: outcome });

  const failures = FAILURES.map((name) => counter(`distributed_lock.${name}`));
  const initialized = new Set<string>();
  // Prometheus sees no increase in a series that first appears with the value 1.
  const initializeFailures = ({ store, template }: TracedLock, attributes: Attributes): void => {
    const series = `${store}\n${template}`;
    if (initialized.has(series)) return;
    initialized.add(series);
    for (const failure of failures) failure.add(0, attributes);
  };

  source.on('acquired', (event) => {
    const attributes = describe(event);
    initializeFailures(event, attributes);
    acquired.add(1, { ...attributes, [ATTRIBUTE.handedOff]: event.handedOff });
    record(waits, event.waited, attributes, 'acquired');
  });
  for (const outcome of FAILED_WAITS) {
    const calls = counter(`distributed_lock.${outcome}`);
    source.on(outcome, (event) => {
      const attributes = describe(event);
      calls.add(1, attributes);
      record(waits, event.waited, attributes, outcome);
    });
  }
  source.on('released', (event) => record(holds, event.held, describe(event), 'released'));
  source.on('lost', (event) => {
    const attributes = describe(event);
    lost.add(1, attributes);
    // The `released` event has already recorded a loss that is detected at release.
    if (!event.atRelease) record(holds, event.held, attributes, 'lost');
  });
  const jobCalls = counter('distributed_lock.job.calls');
  source.on('jobStarted', (job) => jobCalls.add(1, { ...describe(job), [ATTRIBUTE.outcome]: 'started' }));
  source.on('jobSkipped', (job) => jobCalls.add(1, { ...describe(job), [ATTRIBUTE.outcome]: job.reason }));
  const jobRuns = counter('distributed_lock.job.runs');
  source.on('jobFinished', (job) => jobRuns.add(1, { ...describe(job), [ATTRIBUTE.outcome]: 'succeeded' }));
  source.on('jobFailed', (job) =>
    jobRuns.add(1, { ...describe(job), [ATTRIBUTE.outcome]: job.willRetry ? 'retrying' : 'failed' }),
  );
  for (const [event, name] of COUNTED) {
    const calls = counter(name);
    source.on(event, (lock) => calls.add(1, describe(lock)));
  }
}

/** Counts held locks and waiting calls from traces because, unlike events, every trace that starts also ends. */
export function levelTracer(inner: LockTracer | undefined, meter: Meter, describe: Describe): LockTracer {
  const level = (name: LockMetricName): UpDownCounter => meter.createUpDownCounter(name, LOCK_METRICS[name]);
  const held = level('distributed_lock.held');
  const waiters = level('distributed_lock.waiters');

  const hold = (trace: HoldTrace | undefined, attributes: Attributes): HoldTrace => {
    held.add(1, attributes);
    return {
      run: (body) => (trace === undefined ? body() : trace.run(body)),
      lost: (reason) => trace?.lost(reason),
      ended: () => {
        held.add(-1, attributes);
        trace?.ended();
      },
    };
  };

  return {
    wait: (lock: TracedLock): WaitTrace => {
      const attributes = describe(lock);
      const trace = inner?.wait(lock);
      waiters.add(1, attributes);
      return {
        granted: (handedOff) => {
          waiters.add(-1, attributes);
          return hold(trace?.granted(handedOff), attributes);
        },
        refused: (reason) => {
          waiters.add(-1, attributes);
          trace?.refused(reason);
        },
      };
    },
  };
}

/** The definition of an instrument, used both to create it and to check the documentation. */
export interface LockMetric {
  readonly kind: 'counter' | 'histogram' | 'up-down counter';
  /** The UCUM unit. Counted things are in braces, such as `{lock}`. */
  readonly unit: string;
  readonly description: string;
  /** Attributes beyond store, backend and template. */
  readonly attributes?: readonly string[];
  /** The advised bucket boundaries. An SDK view overrides them. */
  readonly buckets?: readonly number[];
}

const WAIT_BUCKETS = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60];
// Holds last longer than waits; the largest buckets cover batch jobs.
const HOLD_BUCKETS = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1800];

const durations = (buckets: readonly number[], description: string): LockMetric => ({
  ...{ kind: 'histogram', unit: 's', description, attributes: ['distributed_lock.outcome'], buckets },
});
const counter = (unit: string, description: string): LockMetric => ({ kind: 'counter', unit, description });
const level = (unit: string, description: string): LockMetric => ({ kind: 'up-down counter', unit, description });

/** Every metric that this package emits. */
export const LOCK_METRICS = {
  'distributed_lock.wait.duration': durations(
    WAIT_BUCKETS,
    'Time that calls waited for a lock, until they acquired it or gave up',
  ),
  'distributed_lock.hold.duration': durations(
    HOLD_BUCKETS,
    'How long locks were held, until they were released or lost',
  ),
  'distributed_lock.acquired': {
    ...counter('{lock}', 'Locks that were acquired'),
    attributes: ['distributed_lock.handed_off'],
  },
  'distributed_lock.contended': counter('{call}', 'Calls that gave up because another owner held the key'),
  'distributed_lock.unavailable': counter('{call}', 'Calls that gave up because the store did not respond'),
  'distributed_lock.lost': counter('{lock}', 'Locks that ended before they were released'),
  'distributed_lock.renewals': counter('{renewal}', 'Renewals of leases, by the watchdog or by extend()'),
  'distributed_lock.renewal_failures': counter(
    '{renewal}',
    'Renewals that got no reply; each is retried while the lock is valid',
  ),
  'distributed_lock.release_failures': counter(
    '{release}',
    'Releases that got no reply; each is retried in the background',
  ),
  'distributed_lock.job.calls': {
    ...counter('{call}', 'Job invocations, by outcome: started, or the reason for skipping'),
    attributes: ['distributed_lock.outcome'],
  },
  'distributed_lock.held': level('{lock}', 'Locks that this process currently holds'),
  'distributed_lock.waiters': level('{call}', 'Calls in this process that are waiting for a lock'),
};

export type LockMetricName = keyof typeof LOCK_METRICS;

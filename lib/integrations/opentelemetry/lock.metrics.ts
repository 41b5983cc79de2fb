/** An instrument, as it is made and as the documentation shows it. */
export interface LockMetric {
  readonly kind: 'counter' | 'histogram' | 'up-down counter';
  /** In UCUM, with what is counted in braces. */
  readonly unit: string;
  readonly description: string;
  /** Attributes beyond store, backend and template. */
  readonly attributes?: readonly string[];
  /** Bucket boundaries, as advice: a view of the SDK goes before them. */
  readonly buckets?: readonly number[];
}

const WAIT_BUCKETS = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60];
// Bodies last longer than waits: a nightly job has its bucket too.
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
    'How long calls waited for a lock, until they had it or gave up',
  ),
  'distributed_lock.hold.duration': durations(
    HOLD_BUCKETS,
    'How long locks were held, until they were released or lost',
  ),
  'distributed_lock.acquired': {
    ...counter('{lock}', 'Locks that were taken'),
    attributes: ['distributed_lock.handed_off'],
  },
  'distributed_lock.contended': counter('{call}', 'Calls that gave up because another owner held the key'),
  'distributed_lock.unavailable': counter('{call}', 'Calls that gave up because the store did not answer'),
  'distributed_lock.lost': counter('{lock}', 'Locks that ended before they were released'),
  'distributed_lock.renewals': counter('{renewal}', 'Renewals of leases, by the watchdog or by extend()'),
  'distributed_lock.renewal_failures': counter(
    '{renewal}',
    'Renewals without an answer; each is tried again while the lock lasts',
  ),
  'distributed_lock.release_failures': counter(
    '{release}',
    'Releases without an answer; each is tried again in the background',
  ),
  'distributed_lock.job.calls': {
    ...counter('{call}', 'Calls of jobs: started, or the reason why they were skipped'),
    attributes: ['distributed_lock.outcome'],
  },
  'distributed_lock.held': level('{lock}', 'Locks that this process holds now'),
  'distributed_lock.waiters': level('{call}', 'Calls of this process that wait for a lock now'),
};

export type LockMetricName = keyof typeof LOCK_METRICS;

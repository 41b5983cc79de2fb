import type { Attributes, Counter, Histogram, Meter, UpDownCounter } from '@opentelemetry/api';
import type {
  HoldTrace,
  LockTelemetrySource,
  LockTracer,
  TracedLock,
  WaitTrace,
} from '../../core/engine/lock-telemetry.js';
import { ATTRIBUTE, type Describe } from './attributes.js';
import { LOCK_METRICS, type LockMetricName } from './lock-metrics.js';

const FAILED_WAITS = ['contended', 'unavailable'] as const;
const COUNTED = [
  ['renewed', 'distributed_lock.renewals'],
  ['renewalFailed', 'distributed_lock.renewal_failures'],
  ['releaseFailed', 'distributed_lock.release_failures'],
] as const;

/** Records counters and histograms from lock events. */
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

  source.on('acquired', (event) => {
    const attributes = describe(event);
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
    // A loss that is detected at release was already recorded by the `released` event.
    if (!event.atRelease) record(holds, event.held, attributes, 'lost');
  });
  const jobCalls = counter('distributed_lock.job.calls');
  source.on('jobStarted', (job) => jobCalls.add(1, { ...describe(job), [ATTRIBUTE.outcome]: 'started' }));
  source.on('jobSkipped', (job) => jobCalls.add(1, { ...describe(job), [ATTRIBUTE.outcome]: job.reason }));
  for (const [event, name] of COUNTED) {
    const calls = counter(name);
    source.on(event, (lock) => calls.add(1, describe(lock)));
  }
}

/**
 * Wraps `inner` to count held locks and waiting calls. It uses traces because, unlike events, every trace that starts
 * also ends.
 */
export function levelTracer(inner: LockTracer | undefined, meter: Meter, describe: Describe): LockTracer {
  const level = (name: LockMetricName): UpDownCounter => meter.createUpDownCounter(name, LOCK_METRICS[name]);
  const held = level('distributed_lock.held');
  const waiters = level('distributed_lock.waiters');

  const hold = (trace: HoldTrace | undefined, attributes: ReturnType<Describe>): HoldTrace => {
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

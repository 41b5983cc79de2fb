import type { Attributes, Counter, Meter } from '@opentelemetry/api';
import {
  DUPLICATE_REASONS,
  OUTCOME_EVENT_NAMES,
  type IdempotencyEventSubject,
} from '../../core/engine/reporting/idempotency-events.js';
import type { IdempotencyTelemetrySource } from '../../core/engine/reporting/lock-telemetry.js';
import { ATTRIBUTE, describeLocks } from './attributes.js';
import type { LockMetric } from './lock-metrics.js';

export const IDEMPOTENCY_METRICS = {
  'distributed_lock.idempotency.calls': {
    kind: 'counter',
    unit: '{call}',
    description: 'Idempotent calls, by outcome',
    attributes: [ATTRIBUTE.operation, ATTRIBUTE.outcome],
  },
  'distributed_lock.idempotency.possible_duplicates': {
    kind: 'counter',
    unit: '{call}',
    description: 'Idempotent calls whose operation may run twice, by reason',
    attributes: [ATTRIBUTE.operation, ATTRIBUTE.duplicateReason],
  },
} satisfies Record<string, LockMetric>;

export function meterIdempotency(source: IdempotencyTelemetrySource, meter: Meter): void {
  const counter = (name: keyof typeof IDEMPOTENCY_METRICS): Counter =>
    meter.createCounter(name, IDEMPOTENCY_METRICS[name]);
  const calls = counter('distributed_lock.idempotency.calls');
  const duplicates = counter('distributed_lock.idempotency.possible_duplicates');
  const describeStore = describeLocks(source);
  const initialized = new Set<string>();

  const describe = ({ store, operation }: IdempotencyEventSubject): Attributes => {
    const attributes = describeStore({ store, template: undefined });
    if (operation !== undefined) attributes[ATTRIBUTE.operation] = operation;
    const series = `${store}\n${operation}`;
    if (initialized.has(series)) return attributes;
    initialized.add(series);
    // Prometheus sees no increase in a series that first appears with the value 1.
    calls.add(0, { ...attributes, [ATTRIBUTE.outcome]: 'unavailable' });
    for (const reason of DUPLICATE_REASONS) duplicates.add(0, { ...attributes, [ATTRIBUTE.duplicateReason]: reason });
    return attributes;
  };

  for (const outcome of OUTCOME_EVENT_NAMES)
    source.events.on(outcome, (event) => calls.add(1, { ...describe(event), [ATTRIBUTE.outcome]: outcome }));
  source.events.on('possibleDuplicate', (event) =>
    duplicates.add(1, { ...describe(event), [ATTRIBUTE.duplicateReason]: event.reason }),
  );
}

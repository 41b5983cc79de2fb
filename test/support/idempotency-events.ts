import { IDEMPOTENCY_EVENT_NAMES } from '../../lib/core/engine/reporting/idempotency-events.js';
import type { IdempotencyService } from '../../lib/idempotency/index.js';

/** Collects the names of a service's events from now on. That of a possible duplicate is followed by its reason. */
export function watchEvents(idempotency: IdempotencyService, names: string[] = []): string[] {
  for (const name of IDEMPOTENCY_EVENT_NAMES)
    idempotency.on(name, (event) => names.push('reason' in event ? `${name}: ${event.reason}` : name));
  return names;
}

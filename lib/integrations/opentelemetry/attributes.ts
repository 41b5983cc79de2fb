import type { Attributes } from '@opentelemetry/api';
import type { LockTelemetrySource, TracedLock } from '../../core/engine/reporting/lock-telemetry.js';

/** Keys are never exported, because they may be private and have high cardinality. */
export const ATTRIBUTE = {
  store: 'distributed_lock.store',
  backend: 'distributed_lock.backend',
  template: 'distributed_lock.template',
  outcome: 'distributed_lock.outcome',
  handedOff: 'distributed_lock.handed_off',
  reason: 'distributed_lock.lost.reason',
  operation: 'distributed_lock.operation',
  duplicateReason: 'distributed_lock.duplicate.reason',
} as const;

export type Describe = (lock: TracedLock) => Attributes;

export function describeLocks({ stores }: Pick<LockTelemetrySource, 'stores'>): Describe {
  const backends = new Map(stores.map(({ name, backend }) => [name, backend]));
  return ({ store, template }) => {
    const attributes: Attributes = { [ATTRIBUTE.store]: store };
    const backend = backends.get(store);
    if (backend !== undefined) attributes[ATTRIBUTE.backend] = backend;
    if (template !== undefined) attributes[ATTRIBUTE.template] = template;
    return attributes;
  };
}

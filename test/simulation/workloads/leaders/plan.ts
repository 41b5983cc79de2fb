import * as fc from 'fast-check';

export interface PlannedTerm {
  /** What the leader does after `duration`. With `return` and `work`, it leads until it is deposed. */
  readonly action: 'release' | 'throw' | 'return' | 'work';
  readonly duration: number;
  /** How long `onLeadershipLost()` takes. */
  readonly cleanup: number;
}

export interface Plan {
  readonly ttl: number;
  /** The behaviour of successive leaders. Later ones work until they are deposed. */
  readonly terms: readonly PlannedTerm[];
}

const terms = fc.record<PlannedTerm>({
  action: fc.constantFrom('release', 'release', 'throw', 'throw', 'return', 'work'),
  duration: fc.constantFrom(0, 50, 400),
  cleanup: fc.constantFrom(0, 30, 600),
});

export const plans = fc.record<Plan>({ ttl: fc.constantFrom(600, 1_500), terms: fc.array(terms, { maxLength: 6 }) });

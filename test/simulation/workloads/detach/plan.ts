import * as fc from 'fast-check';
import { processIndexes } from '../../environment.js';

/** One holder. All times are in milliseconds. */
export interface Stage {
  readonly process: number;
  /** From the start of the run, or from when the handle was created. */
  readonly delay: number;
  readonly ttl: number;
  readonly work: number;
  /** The holder detaches the lock if this is not empty, and each of these tries to resume it. */
  readonly resumers: readonly Stage[];
}

/** A call of `withLock()`, and the holders that follow it. */
export interface Chain {
  readonly keys: readonly string[];
  readonly first: Stage;
}

/** How long a detached lock lasts. */
export const DETACHED_TTL_MS = 2_000;

function stages(depth: number): fc.Arbitrary<Stage> {
  return fc.record({
    process: processIndexes,
    delay: fc.constantFrom(0, 0, 0, 100, 700, 2_500),
    ttl: fc.constantFrom(900, 4_000),
    work: fc.constantFrom(0, 0, 20, 290, 1_500),
    resumers: depth === 0 ? fc.constant([]) : fc.array(stages(depth - 1), { maxLength: 2 }),
  });
}

const chains = fc.record<Chain>({ keys: fc.constantFrom(['a'], ['a'], ['b'], ['a', 'b']), first: stages(2) });

export const plans = fc.array(chains, { minLength: 1, maxLength: 5 });

import * as fc from 'fast-check';
import type { LockOptions } from '../../../../lib/index.js';
import { processIndexes } from '../../environment.js';

/** A call of `withLock()`. All times are in milliseconds. */
export interface Call {
  readonly keys: readonly string[];
  readonly options: LockOptions;
  readonly work: number;
  /** Whether its transaction goes on without it. */
  readonly isBackground: boolean;
}

export interface Transaction {
  /** The steps run in sequence, and the parts of each at once. */
  readonly steps: readonly (readonly (Call | Transaction)[])[];
  /** The time from the end of the callback to the commit or rollback. */
  readonly commit: number;
  readonly rollsBack: boolean;
}

export interface Request {
  readonly process: number;
  readonly delay: number;
  readonly part: Call | Transaction;
}

const options = fc.oneof(
  { arbitrary: fc.constant<LockOptions>({}), weight: 5 },
  fc.constantFrom<LockOptions[]>(
    { ttl: '900ms' },
    { ttl: '900ms', renew: false },
    { maxHold: '400ms' },
    { minHold: '150ms' },
    { wait: 0 },
    { wait: 200 },
    { awaitRelease: false },
    { mode: 'shared' },
    { permits: 2 },
    { ignoreTransaction: true },
  ),
  fc.constantFrom<LockOptions[]>({ maxHold: '400ms' }, { mode: 'shared' }, { ttl: '900ms', renew: false }),
);

const calls = fc.record<Call>({
  keys: fc.constantFrom(['a'], ['a'], ['a'], ['b'], ['a', 'b']),
  options,
  work: fc.constantFrom(0, 0, 20, 290, 1_500),
  isBackground: fc.constantFrom(false, false, false, false, true),
});

function transactions(depth: number): fc.Arbitrary<Transaction> {
  const parts = depth === 0 ? calls : fc.oneof({ arbitrary: calls, weight: 4 }, transactions(depth - 1));
  return fc.record({
    steps: fc.array(fc.array(parts, { minLength: 1, maxLength: 3 }), { minLength: 1, maxLength: 3 }),
    commit: fc.constantFrom(0, 5, 100, 1_200),
    rollsBack: fc.constantFrom(false, false, true),
  });
}

const requests = fc.record<Request>({
  process: processIndexes,
  delay: fc.constantFrom(0, 0, 10, 100, 700, 2_500),
  part: fc.oneof({ arbitrary: transactions(1), weight: 3 }, calls),
});

export const plans = fc.array(requests, { minLength: 1, maxLength: 4 });

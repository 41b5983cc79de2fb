import * as fc from 'fast-check';
import { processIndexes } from '../../environment.js';

export const KEYS = ['a', 'b', 'c'] as const;
export const LOCK_KEY = 'shared';
export const MAX_SIZE = 500;

export interface PlannedCall {
  readonly process: number;
  readonly key: string;
  readonly at: number;
  readonly duration: number;
  readonly wait: number;
  readonly maxHold: number;
  readonly fingerprint: string;
  /** What a lock below `@Idempotent()`, shared by all keys, does when it is contended. */
  readonly lock: 'none' | 'throw' | 'skip' | 'conflict';
  readonly outcome: 'data' | 'instance' | 'oversized' | 'refusal' | 'error';
  /** Whether the method is a service, or a handler whose interceptor then commits, or fails to. */
  readonly commit: 'none' | 'succeeds' | 'fails';
}

export interface Plan {
  readonly lockTtl: number;
  readonly calls: readonly PlannedCall[];
}

const calls = fc.record<PlannedCall>({
  process: processIndexes,
  key: fc.constantFrom(...KEYS),
  at: fc.nat(2_500),
  duration: fc.constantFrom(0, 50, 400, 2_500),
  wait: fc.constantFrom(0, 300, 5_000),
  maxHold: fc.constantFrom(Infinity, Infinity, Infinity, 50, 400, 1_200),
  fingerprint: fc.constantFrom('usual', 'usual', 'usual', 'usual', 'usual', 'other'),
  lock: fc.constantFrom('none', 'throw', 'skip', 'conflict'),
  outcome: fc.constantFrom('data', 'data', 'instance', 'oversized', 'refusal', 'error'),
  commit: fc.constantFrom('none', 'succeeds', 'fails'),
});

export const plans = fc.record<Plan>({
  lockTtl: fc.constantFrom(1_000, 15_000),
  calls: fc.array(calls, { minLength: 2, maxLength: 12 }),
});

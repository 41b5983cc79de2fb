import * as fc from 'fast-check';
import type { AcquireOptions } from '../../../../lib/index.js';

/** A kind of call. */
export interface Kind {
  readonly name: string;
  readonly options: AcquireOptions;
  /** Its keys, which are locked in alphabetical order. `<id>` differs in each call, and `<digit>` has ten values. */
  readonly keys: readonly string[];
  /** The number of different ttls that the calls use in turn. Default 1. */
  readonly ttls?: number;
}

/** All times are in milliseconds. */
export interface Plan {
  /** The calls of each process repeat this sequence, or are drawn from it at random. */
  readonly kinds: readonly Kind[];
  readonly isRandom: boolean;
  readonly processes: number;
  readonly roundTrip: number;
  readonly hold: number;
  readonly handOffs: number;
  /** For how long the store stalls, once the key is overloaded. */
  readonly stall: number;
}

const WRITER: Kind = { name: 'writer', options: {}, keys: ['hot'] };
const READER: Kind = { name: 'reader', options: { mode: 'shared' }, keys: ['hot'] };
const PERMIT: Kind = { name: 'permit', options: { permits: 2 }, keys: ['hot'] };

const locking = (kind: Kind, ...keys: string[]): Kind => ({ ...kind, name: `${kind.name} of ${keys.join()}`, keys });

const TWO_HOT_KEYS = [locking(WRITER, 'also hot', 'hot'), locking(WRITER, 'also hot'), WRITER];

const anyPlans = fc.record<Plan>({
  kinds: fc.constantFrom(
    [WRITER],
    [PERMIT],
    [{ ...PERMIT, options: { permits: 10 } }],
    [READER, WRITER],
    [READER, READER, READER, WRITER],
    [READER, WRITER, WRITER, WRITER],
    [PERMIT, PERMIT, WRITER],
    [PERMIT, PERMIT, READER, WRITER],
    [locking(WRITER, 'hot', 'x<id>')],
    [locking(WRITER, 'hot', 'w<id>', 'x<id>', 'y<id>', 'z<id>')],
    [locking(PERMIT, 'hot', 'x<id>')],
    [locking(READER, 'hot', 'x<id>'), WRITER],
    [locking(WRITER, 'a<id>', 'hot'), WRITER],
    [locking(WRITER, 'a<digit>', 'hot'), WRITER],
    TWO_HOT_KEYS,
    [locking(PERMIT, 'a<id>', 'hot'), PERMIT],
    [locking(READER, 'a<id>', 'hot'), WRITER],
    [{ ...WRITER, ttls: 1_000 }],
    [{ ...PERMIT, ttls: 1_000 }],
    [{ ...PERMIT, ttls: 2 }],
  ),
  isRandom: fc.boolean(),
  processes: fc.constantFrom(1, 3),
  roundTrip: fc.constantFrom(20, 40),
  hold: fc.constantFrom(10, 50),
  handOffs: fc.constantFrom(100, 100, 0),
  stall: fc.constantFrom(0, 0, 700, 1_500),
});

// After a call with precedence has sat through a stall, the next one is not due before the measured period ends.
export const plans = anyPlans.map((plan) => (plan.kinds === TWO_HOT_KEYS ? { ...plan, stall: 0 } : plan));

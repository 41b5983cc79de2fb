import fc from 'fast-check';
import type { AcquireOptions } from '../../../../lib/index.js';

/** A kind of call. */
export interface Kind {
  readonly name: string;
  readonly options: AcquireOptions;
  /** The number of keys that the call locks after the busy one. No other call uses them. */
  readonly furtherKeys?: number;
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

const WRITER: Kind = { name: 'writer', options: {} };
const READER: Kind = { name: 'reader', options: { mode: 'shared' } };
const PERMIT: Kind = { name: 'permit', options: { permits: 2 } };

export const plans = fc.record<Plan>({
  kinds: fc.constantFrom(
    [WRITER],
    [PERMIT],
    [{ ...PERMIT, options: { permits: 10 } }],
    [READER, WRITER],
    [READER, READER, READER, WRITER],
    [READER, WRITER, WRITER, WRITER],
    [PERMIT, PERMIT, WRITER],
    [PERMIT, PERMIT, READER, WRITER],
    [{ ...WRITER, furtherKeys: 1 }],
    [{ ...WRITER, furtherKeys: 4 }],
    [{ ...PERMIT, furtherKeys: 1 }],
    [{ ...READER, furtherKeys: 1 }, WRITER],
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

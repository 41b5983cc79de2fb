import * as fc from 'fast-check';

/** The store, the network and the faults of one run. All times are in milliseconds. */
export interface Environment {
  /**
   * - `queue`: leases, and a FIFO queue that notifies the next waiter.
   * - `polling`: leases without a queue; the engine retries.
   * - `session`: a queue, and holds that last as long as the heartbeats of their process. There is no `renew()`.
   */
  readonly store: 'queue' | 'polling' | 'session';
  readonly processes: number;
  readonly handOff: { readonly max: number; readonly time: number };
  /** The one-way delay of an undisturbed message. */
  readonly latency: number;
  /** The time after which a client gives up on a request. */
  readonly timeout: number;
  /** The module's default lease time, for calls that cannot have their own. */
  readonly ttl?: number;
  readonly faults: readonly Fault[];
  /** The seed of the choices made during the run, such as the delay of each message. */
  readonly noise: number;
}

/** Faults that affect every process: messages are lost, or delayed and thereby reordered. */
const NETWORK_FAULTS = ['flaky network', 'flaky renewals'] as const;

const FAULT_KINDS = [
  ...NETWORK_FAULTS,
  'partition',
  'stalled requests',
  'stalled replies',
  'pause',
  'crash',
  'shutdown',
] as const;

export interface Fault {
  readonly kind: (typeof FAULT_KINDS)[number];
  readonly process: number;
  readonly at: number;
  /** For a shutdown, the time that each wait and hold gets to finish. A crash is permanent. */
  readonly duration: number;
}

export const affectsAll = ({ kind }: Fault): boolean => NETWORK_FAULTS.some((each) => each === kind);

const MAX_PROCESSES = 3;

/** An argument for `World.process()`. */
export const processIndexes = fc.nat(MAX_PROCESSES - 1);

const faults = fc.oneof(
  fc.record<Fault>({
    kind: fc.constantFrom(...FAULT_KINDS),
    process: processIndexes,
    at: fc.nat(2_500),
    duration: fc.constantFrom(0, 100, 400, 1_200, 2_500, 6_000),
  }),
  fc.record<Fault>({
    kind: fc.constantFrom(...NETWORK_FAULTS),
    process: fc.constant(0),
    at: fc.nat(300),
    duration: fc.constantFrom(1_000, 6_000, 6_000),
  }),
);

export const environments = fc.record<Environment>({
  store: fc.constantFrom('queue', 'queue', 'polling', 'session'),
  processes: fc.constantFrom(1, 2, 2, 2, MAX_PROCESSES),
  handOff: fc.record({ max: fc.constantFrom(16, 16, 2, 0), time: fc.constantFrom(10_000, 10_000, 100) }),
  latency: fc.constantFrom(1, 0, 3, 10),
  timeout: fc.constantFrom(100, 100, 400, 2_000),
  // A third of the runs have no faults: only there can liveness and fairness be checked strictly.
  faults: fc.oneof({ withCrossShrink: true }, fc.constant([]), {
    arbitrary: fc.array(faults, { minLength: 1, maxLength: 5 }),
    weight: 2,
  }),
  noise: fc.noShrink(fc.nat()),
});

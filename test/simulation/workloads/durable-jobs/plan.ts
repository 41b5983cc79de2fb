import * as fc from 'fast-check';

export const PROCESSES = 4;
export const MAX_CLOCK_SKEW_MS = 2_000;
/** The time of the last tick, which is after all faults. */
export const LAST_TICK_MS = 18_000;

export interface PlannedInstance {
  /** Whether it has neither `catchUp` nor `retries`, in a fleet that is mixed. */
  readonly isPlain: boolean;
  readonly isWorker: boolean;
  /** The error of its clock. */
  readonly behind: number;
  readonly startAt: number;
  /** The time from its start to its shutdown. */
  readonly uptime: number;
}

export interface PlannedRun {
  readonly duration: number;
  readonly throws: boolean;
  /** Whether its process is killed before it returns, unless that is the last one. */
  readonly crashes: boolean;
}

export interface PlannedOperation {
  /** `rerun` asks for every tick that is listed. */
  readonly kind: 'pause' | 'resume' | 'rerun';
  /** The time since the previous operation. */
  readonly after: number;
  readonly process: number;
}

/** All times are in milliseconds. */
export interface Plan {
  /** Whole seconds, as in a cron expression. */
  readonly period: number;
  readonly durable: {
    readonly catchUp?: number;
    readonly coalesce?: true;
    readonly retries?: number;
    readonly retryDelay?: number;
  };
  readonly maxDelay: number;
  readonly overlap: { readonly withoutOverlapping?: true; readonly maxHold?: number };
  /** The lease time of the lock of a run. */
  readonly ttl: number;
  readonly isMixed: boolean;
  /** The last one is durable, has no fault of its own and stays up, so that all work can be finished. */
  readonly instances: readonly PlannedInstance[];
  /** The behaviour of successive runs, which repeats. */
  readonly runs: readonly PlannedRun[];
  /** Unless there is none, the job is resumed after the faults, and its failed ticks are rerun at the end. */
  readonly operations: readonly PlannedOperation[];
}

// The longest outlasts every backlog.
const catchUp = fc.constantFrom(600_000, 600_000, 5_000, 1_500);
const retries = { retries: fc.constantFrom(1, 2), retryDelay: fc.constantFrom(0, 300, 2_500) };

const instances = fc.record<PlannedInstance>({
  isPlain: fc.boolean(),
  isWorker: fc.constantFrom(false, false, true),
  behind: fc.constantFrom(0, 0, 3, 500, MAX_CLOCK_SKEW_MS),
  startAt: fc.constantFrom(0, 0, 0, 995, 3_500, 9_000, 16_000),
  uptime: fc.constantFrom(Infinity, Infinity, 2_001, 3_010, 6_500),
});

const runs = fc.record<PlannedRun>({
  duration: fc.constantFrom(0, 0, 50, 50, 700, 4_000),
  throws: fc.constantFrom(false, false, true),
  crashes: fc.nat(19).map((value) => value === 19),
});

const operations = fc.record<PlannedOperation>({
  kind: fc.constantFrom('pause', 'resume', 'rerun'),
  after: fc.constantFrom(0, 1_003, 2_000, 3_500),
  process: fc.nat(PROCESSES - 1),
});

export const plans = fc.record<Plan>({
  period: fc.constantFrom(1_000, 3_000),
  durable: fc.oneof(
    fc.record({ catchUp }),
    fc.record(retries),
    fc.record({ catchUp, ...retries }),
    fc.record({ catchUp, coalesce: fc.constant(true as const), ...retries }),
  ),
  // The short ones let claims expire while other processes are still paused or cut off.
  maxDelay: fc.constantFrom(14_000, 3_000, 1_000),
  overlap: fc.constantFrom({}, {}, { withoutOverlapping: true }, { withoutOverlapping: true, maxHold: 2_000 }),
  ttl: fc.constantFrom(1_500, 1_500, 9_000),
  isMixed: fc.boolean(),
  instances: fc.array(instances, { minLength: PROCESSES, maxLength: PROCESSES }),
  runs: fc.array(runs, { minLength: 1, maxLength: 7 }),
  operations: fc.oneof(fc.constant([]), fc.array(operations, { minLength: 1, maxLength: 4 })),
});

export function ticksOf({ period }: Plan): number[] {
  return Array.from({ length: LAST_TICK_MS / period }, (_, index) => (index + 1) * period);
}

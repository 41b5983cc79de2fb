import { isLockError, type Lock, type LockService, type LockStore } from '../../../lib/index.js';
import { elapse } from '../../support/time.js';
import type { SeededRandom } from '../../support/workers/seeded-random.js';
import type { Counters } from './counters.js';
import type { Recorder } from './history.js';

/** The lease time of the suite's locks. Faults last for fractions or multiples of it. */
export const TTL_MS = 1_000;

/** A process that is paused between a grant and its callback loses the lock before the callback starts. */
const REFUSALS = ['LOCK_CONTENDED', 'LOCK_UNAVAILABLE', 'LOCK_LOST'] as const;
const SAMPLE_INTERVAL_MS = 50;

type Range = readonly [minMs: number, maxMs: number];

/** Callers that lock one key again and again. The kind of a workload is also its key. */
export interface Workload {
  readonly kind: 'mutex' | 'permits' | 'shared' | 'leader' | 'counter';
  /** For each process. */
  readonly callers: number;
  readonly hold: Range;
  readonly pause: Range;
  /** The fraction of holds that outlast their first lease. */
  readonly longHolds?: number;
}

export const WORKLOADS: readonly Workload[] = [
  { kind: 'mutex', callers: 2, hold: [5, 60], pause: [0, 100] },
  { kind: 'permits', callers: 2, hold: [50, 200], pause: [0, 100], longHolds: 0.05 },
  { kind: 'shared', callers: 1, hold: [20, 120], pause: [0, 100] },
  { kind: 'leader', callers: 1, hold: [TTL_MS / 2, 2 * TTL_MS], pause: [0, 50] },
  { kind: 'counter', callers: 1, hold: [50, 100], pause: [0, 50] },
];

const PERMITS = 3;
const WRITER_FRACTION = 0.25;

export const isSupported = ({ kind }: Workload, { modes }: LockStore): boolean =>
  kind === 'permits' || kind === 'shared' ? modes.includes(kind) : true;

export interface ClientOptions {
  readonly worker: string;
  readonly locks: LockService;
  readonly history: Recorder;
  readonly random: SeededRandom;
  /** Required by the `counter` workload. */
  readonly counters?: Counters | undefined;
}

/** Runs workloads through the public API of one process, and records what its locks claim. */
export class Client {
  #holds = 0;
  readonly #latest = new Map<string, { readonly token: bigint; readonly requestedAt: number }>();

  constructor(private readonly options: ClientOptions) {}

  /** Resolves when the application has shut down. */
  async run(workloads: readonly Workload[]): Promise<void> {
    const callers = workloads.flatMap((workload) =>
      Array.from({ length: workload.callers }, (_, caller) => this.#repeat(workload, caller)),
    );
    await Promise.all(callers);
  }

  async #repeat(workload: Workload, caller: number): Promise<void> {
    const { worker, history, random } = this.options;
    for (;;) {
      try {
        await this.#call(workload, caller);
      } catch (error) {
        if (isLockError(error, 'LOCK_SHUTDOWN')) return;
        if (!REFUSALS.some((code) => isLockError(error, code))) throw error;
        history.record({ type: 'refused', worker, key: workload.kind, error: String(error), at: history.now() });
      }
      const pause = random.between(...workload.pause);
      if (pause > 0) await elapse(pause);
    }
  }

  #call({ kind, hold, longHolds = 0 }: Workload, caller: number): Promise<void> {
    const { locks, history, random, counters } = this.options;
    const duration = random.next() < longHolds ? 1.5 * TTL_MS : random.between(...hold);
    const requestedAt = history.now();
    const body = (limit: number | null) => (lock: Lock) => {
      const work = () => this.hold(lock, duration, { caller, limit, requestedAt });
      return kind === 'counter' ? counters!.increment(lock, work) : work();
    };
    if (kind === 'leader') return locks.campaign(kind, body(1));
    if (kind === 'permits') return locks.withLock(kind, { permits: PERMITS }, body(PERMITS));
    if (kind === 'shared' && random.next() > WRITER_FRACTION)
      return locks.withLock(kind, { mode: 'shared' }, body(null));
    return locks.withLock(kind, body(1));
  }

  /** Keeps the lock for `duration` ms, or until it reports its loss. */
  async hold(lock: Lock, duration: number, call: { caller: number; limit: number | null; requestedAt: number }) {
    const { worker, history } = this.options;
    const { key } = lock;
    const id = `${worker}#${(this.#holds += 1)}`;
    const token = lock.guarantees.fencing === 'none' ? 0n : lock.fencingToken;
    // A local hand-off continues the grant of the previous hold, with the next token.
    const previous = this.#latest.get(key);
    const requestedAt = previous?.token === token - 1n ? previous.requestedAt : call.requestedAt;
    this.#latest.set(key, { token, requestedAt });

    // The clock is read before the lock, so that a pause between the two never lengthens what is recorded.
    const sample = () => {
      const at = history.now();
      const remaining = lock.remaining();
      return { at, validUntil: at + remaining, isHeld: remaining > 0 };
    };
    let last = sample();
    history.record({
      type: 'acquired',
      id,
      worker,
      key,
      ...call,
      token: String(token),
      requestedAt,
      at: last.at,
      validUntil: last.validUntil,
    });

    const end = last.at + duration;
    const aborted = new Promise((resolve) => lock.signal.addEventListener('abort', resolve));
    do {
      await Promise.race([aborted, elapse(Math.min(SAMPLE_INTERVAL_MS, Math.ceil(end - last.at)))]);
      const next = sample();
      if (!next.isHeld) {
        // Either the lease has expired, or the loss was reported at some time after the last sample.
        history.record({ type: 'lost', id, at: last.validUntil <= next.at ? last.validUntil : last.at });
        return;
      }
      last = next;
    } while (last.at < end && !lock.signal.aborted);
    history.record({ type: 'released', id, at: last.at });
  }
}

import type { Backend } from '../../core/engine/backend/backend.js';
import type { Clock } from '../../utils/clock.js';
import { Throttle } from '../../utils/throttle.js';
import type { DurableCall } from './durable-call.js';

/** Without a schedule, a call may have a callback for its own tick only, so far more calls are kept waiting. */
const MAX_WAITING_DATES = 100;

/** Thousands of jobs can be due at once. In batches, their objects die before the garbage collector moves them. */
const MAX_ANNOUNCING = 256;
/** A slow call gives up its slot, because only its shard may be down. */
const SLOW_ANNOUNCEMENT_MS = 250;

interface Waiter {
  readonly call: DurableCall<unknown>;
  /** `false` means that a later call has taken over. */
  wake?: (hasTurn: boolean) => void;
}

/**
 * Serializes the calls of each job, so that its backlog runs in order. A waiting call hands its tick to the next one,
 * so that calls do not pile up behind a run that hangs.
 */
export class CallQueues {
  readonly #queues = new Map<string, Waiter[]>();
  readonly #throttles = new Map<Backend, Throttle>();

  constructor(private readonly clock: Clock) {}

  has(id: string): boolean {
    return this.#queues.has(id);
  }

  async run<T>(backend: Backend, id: string, call: DurableCall<T>): Promise<T | undefined> {
    const queue = this.#queues.getOrInsert(id, []);
    const waiter: Waiter = { call };
    const isFirst = queue.push(waiter) === 1;
    try {
      if (!(await this.#throttled(backend, () => call.announce(isFirst)))) return undefined;
      if (queue[0] !== waiter) {
        const turn = new Promise<boolean>((resolve) => (waiter.wake = resolve));
        shorten(queue, call.request.timetable ? 1 : MAX_WAITING_DATES);
        if (!(await turn)) return undefined;
      }
      return await call.finish(() => successorOf(queue, 0) !== undefined);
    } finally {
      if (queue.includes(waiter)) {
        queue.splice(queue.indexOf(waiter), 1);
        if (queue[0] === undefined) this.#queues.delete(id);
        else queue[0].wake?.(true);
      }
    }
  }

  #throttled(backend: Backend, announce: () => Promise<boolean>): Promise<boolean> {
    const create = () => new Throttle(MAX_ANNOUNCING, { isOrdered: true });
    return new Promise((resolve, reject) => {
      const occupy = (makeRoom: () => void): void => {
        const timer = this.clock.after(SLOW_ANNOUNCEMENT_MS, makeRoom);
        void announce()
          .then(resolve, reject)
          .then(() => {
            timer.cancel();
            makeRoom();
          });
      };
      void this.#throttles.getOrInsertComputed(backend, create).run(undefined, () => new Promise<void>(occupy));
    });
  }
}

function shorten(queue: Waiter[], maxWaiting: number): void {
  for (let oldest; queue.length > 1 + maxWaiting && (oldest = queue[1])?.wake;) {
    const successor = successorOf(queue, 1);
    if (successor === undefined) return;
    successor.call.takeOver(oldest.call);
    queue.splice(1, 1);
    oldest.wake(false);
  }
}

function successorOf(queue: readonly Waiter[], index: number): Waiter | undefined {
  const horizon = queue[index]?.call.request.horizon ?? Infinity;
  return queue.find(({ call }, position) => position > index && call.request.horizon >= horizon);
}

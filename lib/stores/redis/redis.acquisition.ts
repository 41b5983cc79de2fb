import { leaseDeadline, type AcquireRequest, type AcquireResult, type HolderInfo } from '../../core/contract/index.js';
import { WakeSignal } from '../../utils/wake-signal.js';
import { LeaseHold, SharedHold } from '../shared/lease.hold.js';
import { untilNextPoll, waitLoop, type Refusal } from '../shared/wait-loop.js';
import type { ReplyHandler } from './redis.call.js';
import type { LockNames } from './redis.locks.js';
import type { RedisResources } from './redis.resources.js';
import { isGranted, type AcquireReply } from './redis.scripts.js';

/** One `acquire()` call of the store: the first attempt, and the wait if the key is held. */
export class RedisAcquisition implements ReplyHandler<AcquireReply, AcquireResult> {
  readonly confirms = isGranted;
  readonly #names: LockNames;
  #wakeSignal: WakeSignal | undefined;

  constructor(
    private readonly resources: RedisResources,
    private readonly request: AcquireRequest,
    private readonly pollInterval: number,
  ) {
    this.#names = resources.locks.namesOf(request.key, request.owner);
  }

  get signal(): AbortSignal {
    return this.request.signal;
  }

  run(): Promise<AcquireResult> {
    const { resources, request } = this;
    const result = resources.locks.acquire(request, this, this.#names);
    // Register the waiter now, because the wake-up arrives on another connection and may overtake the refusal.
    if (request.wait) resources.wakeUps.add(request, (this.#wakeSignal = new WakeSignal()));
    return result;
  }

  onReply(reply: AcquireReply, start: number): AcquireResult | Promise<AcquireResult> {
    if (!isGranted(reply)) return this.#wakeSignal ? this.#wait(reply) : { acquired: false, holder: reply };
    if (this.#wakeSignal) this.resources.wakeUps.forget(this.request.owner);
    return { acquired: true, hold: this.#hold(reply, start) };
  }

  /** Waits for the key. A wake-up is only a hint; the next attempt decides who holds the lock. */
  #wait(holder: HolderInfo): Promise<AcquireResult> {
    const { resources, request, confirms, signal } = this;
    const onReply = (reply: AcquireReply, start: number) =>
      isGranted(reply) ? this.#hold(reply, start) : this.#refusal(reply);
    const attempt = () => resources.locks.acquire(request, { onReply, confirms, signal }, this.#names);
    return waitLoop(request, resources.wakeUps, attempt, this.#refusal(holder), this.#wakeSignal);
  }

  #hold(fence: bigint, start: number): LeaseHold {
    const { key, owner, ttl, mode } = this.request;
    const validUntil = leaseDeadline(start, ttl);
    if (mode.limit > 1) return new SharedHold(key, owner, fence, validUntil, this.resources.locks.shared);
    return new LeaseHold(key, owner, fence, validUntil, this.#names);
  }

  #refusal(holder: HolderInfo): Refusal {
    void this.resources.subscriber.verify();
    return { holder, retryIn: untilNextPoll(this.pollInterval, holder.remaining) };
  }
}

import { systemClock, type AcquireRequest, type Timer } from '../../core/contract/index.js';
import type { WakeSignal } from '../../utils/wake-signal.js';
import type { Subscriptions } from '../redis-client/redis.subscriptions.js';
import type { Waiters } from '../shared/wait-loop.js';

/** How long a key's channels are kept after its last waiter, in ms: who waits for a busy key is soon back. */
const LINGER = 1_000;
/** How long the messages of the other nodes are waited for once a majority has sent theirs, in ms. */
const GRACE = 2;

/** Those of one process who wait for one key. */
class Topic {
  readonly wakeSignals = new Set<WakeSignal>();
  linger: Timer | undefined;
  /** The owner whose vote each node has released last. */
  #released: (string | undefined)[] = [];
  #grace: Timer | undefined;

  constructor(
    private readonly size: number,
    private readonly majority: number,
  ) {}

  released(node: number, owner: string): void {
    this.#released[node] = owner;
    const count = this.#released.filter((released) => released === owner).length;
    if (count >= this.size) this.notify();
    // Votes at all nodes are worth a moment: a bare majority tolerates no further failure.
    else if (count === this.majority) this.#grace ??= systemClock.after(GRACE, () => this.notify());
  }

  notify(): void {
    this.end();
    this.#released = [];
    for (const wakeSignal of this.wakeSignals) wakeSignal.notify();
  }

  end(): void {
    this.#grace?.cancel();
    this.#grace = undefined;
  }
}

/**
 * Wakes those who wait for a key when a majority of its votes has been released. Each node publishes that on the
 * key's own channel: a process receives nothing of keys that it does not wait for.
 */
export class RedlockWakeUps implements Waiters {
  readonly #topics = new Map<string, Topic>();

  constructor(
    private readonly subscribers: readonly Subscriptions[],
    private readonly majority: number,
    private readonly channelOf: (key: string) => string,
  ) {}

  add({ key }: AcquireRequest, wakeSignal: WakeSignal): void {
    const topic = this.#topics.get(key) ?? this.#open(key);
    topic.linger?.cancel();
    topic.wakeSignals.add(wakeSignal);
  }

  delete({ key }: AcquireRequest, wakeSignal: WakeSignal): void {
    const topic = this.#topics.get(key);
    topic?.wakeSignals.delete(wakeSignal);
    if (topic?.wakeSignals.size === 0) topic.linger = systemClock.after(LINGER, () => this.#close(key, topic));
  }

  /** Whether this process listens for the key itself. */
  listensFor(key: string): boolean {
    return this.#topics.has(key);
  }

  /** Ends every wait with `reason`. */
  close(reason: unknown): void {
    for (const topic of this.#topics.values()) {
      topic.end();
      topic.linger?.cancel();
      for (const wakeSignal of topic.wakeSignals) wakeSignal.fail(reason);
    }
    this.#topics.clear();
  }

  #open(key: string): Topic {
    const topic = new Topic(this.subscribers.length, this.majority);
    this.#topics.set(key, topic);
    let confirmed = 0;
    this.subscribers.forEach((subscriber, node) => {
      // The subscription is renewed by itself when the node is back; the poll bridges the gap.
      subscriber
        .subscribe(this.channelOf(key), (owner) => topic.released(node, owner))
        .then(
          () => {
            confirmed += 1;
            // It may have been released before the subscription.
            if (confirmed === this.majority) topic.notify();
          },
          () => undefined,
        );
    });
    return topic;
  }

  #close(key: string, topic: Topic): void {
    topic.end();
    if (topic.wakeSignals.size > 0 || this.#topics.get(key) !== topic) return;
    this.#topics.delete(key);
    for (const subscriber of this.subscribers) subscriber.unsubscribe(this.channelOf(key)).catch(() => undefined);
  }
}

import { systemClock, type AcquireRequest, type Timer } from '../../../core/contract/index.js';
import type { WakeSignal } from '../../../utils/wake-signal.js';
import type { Waiters } from '../../common/wait-loop.js';
import type { Subscriptions } from '../client/redis-subscriptions.js';

/** A key stays subscribed after its last waiter has left, because it usually gets a new one soon. */
const LINGER_MS = 1_000;
const GRACE_MS = 2;

/**
 * Wakes a key's waiters once a majority has published its release. Each key has its own channel, so a process receives
 * only the messages that it waits for.
 */
export class RedlockWakeUps implements Waiters {
  readonly #topics = new Map<string, Topic>();

  constructor(
    private readonly subscriptions: readonly Subscriptions[],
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
    if (topic?.wakeSignals.size === 0) topic.linger = systemClock.after(LINGER_MS, () => this.#close(key, topic));
  }

  verify(): void {
    for (const each of this.subscriptions) each.verify();
  }

  get isLive(): boolean {
    return this.subscriptions.filter(({ isLive }) => isLive).length >= this.majority;
  }

  listensFor(key: string): boolean {
    return this.#topics.has(key);
  }

  close(reason: unknown): void {
    for (const topic of this.#topics.values()) {
      topic.end();
      topic.linger?.cancel();
      for (const wakeSignal of topic.wakeSignals) wakeSignal.fail(reason);
    }
    this.#topics.clear();
  }

  #open(key: string): Topic {
    const topic = new Topic(this.subscriptions.length, this.majority);
    this.#topics.set(key, topic);
    let confirmed = 0;
    const onSubscribed = (): void => {
      confirmed += 1;
      // The key may have been released before the subscriptions took effect.
      if (confirmed === this.majority) topic.notify();
    };
    this.subscriptions.forEach((each, node) =>
      each.subscribe(this.channelOf(key), { onMessage: (owner) => topic.released(node, owner), onSubscribed }),
    );
    return topic;
  }

  #close(key: string, topic: Topic): void {
    topic.end();
    if (topic.wakeSignals.size > 0 || this.#topics.get(key) !== topic) return;
    this.#topics.delete(key);
    for (const each of this.subscriptions) each.unsubscribe(this.channelOf(key));
  }
}

/** This process's waiters for one key. */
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
    // Wait briefly for the other nodes, because a bare majority cannot survive the failure of one.
    else if (count === this.majority) this.#grace ??= systemClock.after(GRACE_MS, () => this.notify());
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

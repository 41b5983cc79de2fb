import type { RecordWatch } from '../../core/contract/index.js';
import type { Subscriptions } from '../redis-client/redis.subscriptions.js';
import { KeyListeners } from '../shared/key-listeners.js';

/** The runs that have ended: their keys are published on one channel, to which a process listens from its first wait on. */
export class RedisRecordEvents {
  readonly #listeners = new KeyListeners();
  #state: 'silent' | 'subscribing' | 'live' = 'silent';

  constructor(
    private readonly subscriber: Subscriptions,
    private readonly channel: string,
  ) {}

  watch(key: string, notify: () => void): RecordWatch {
    this.#subscribe();
    const isLive = (): boolean => {
      this.#subscribe();
      void this.subscriber.verify();
      return this.#state === 'live';
    };
    return {
      stop: this.#listeners.add(key, notify),
      get live() {
        return isLive();
      },
    };
  }

  #subscribe(): void {
    if (this.#state !== 'silent') return;
    this.#state = 'subscribing';
    this.subscriber
      .subscribe(this.channel, (key) => this.#listeners.notify(key))
      .then(
        () => (this.#state = 'live'),
        // The next who asks tries again.
        () => (this.#state = 'silent'),
      );
  }
}

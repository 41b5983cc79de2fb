import assert from 'node:assert/strict';
import type { AcquireRequest, AcquireResult, LockStore, StoreHold } from '../../core/contract/index.js';

/** An acquisition that waits in the store. */
export class Queued {
  readonly #controller = new AbortController();
  readonly #result: Promise<AcquireResult>;
  outcome: 'waiting' | 'granted' | 'ended' = 'waiting';

  constructor(
    private readonly store: LockStore,
    readonly request: Omit<AcquireRequest, 'signal'>,
  ) {
    this.#result = store.acquire({ ...request, signal: this.#controller.signal });
    this.#result.then(
      ({ acquired }) => (this.outcome = acquired ? 'granted' : 'ended'),
      () => (this.outcome = 'ended'),
    );
  }

  async hold(): Promise<StoreHold> {
    const result = await this.#result;
    assert.ok(result.acquired, `a waiting acquisition of "${this.request.key}" was refused`);
    return result.hold;
  }

  /** Resolves to the hold, or to `undefined` if the wait ends without one. */
  settled(): Promise<StoreHold | undefined> {
    return this.hold().catch(() => undefined);
  }

  abort(): void {
    this.#controller.abort(new Error('the wait was aborted'));
  }

  /** Aborts the wait and abandons the key, as the engine does when its last waiter leaves. */
  async leave(): Promise<void> {
    this.abort();
    await this.settled();
    await this.store.abandon(this.request.key, this.request.owner);
  }
}

import type { StoreHold } from '../contract/index.js';
import type { Backend } from './backend.js';
import { checkReleased } from './check-answers.js';
import type { EngineContext } from './engine.context.js';
import type { Hold } from './hold.js';
import { about } from './lock.events.js';

/** One release in the store. When it fails, the cleaner goes on trying. */
export class StoreRelease {
  constructor(
    private readonly context: EngineContext,
    private readonly backend: Backend,
    private readonly queue: { /** The store has answered, or has failed. */ onReleased(): void },
    private readonly storeHold: StoreHold,
    /** Absent where no caller of this process has had the key. */
    private readonly hold: Hold | undefined,
  ) {}

  /** Never rejects. @returns whether the key was still ours */
  send(): Promise<boolean> {
    this.context.pending.begin();
    try {
      return Promise.resolve(this.storeHold.release()).then(this.#onAnswer.bind(this), this.#onFailure.bind(this));
    } catch (cause) {
      return Promise.resolve(this.#onFailure(cause));
    }
  }

  #onAnswer(answer: boolean): boolean {
    try {
      if (!checkReleased(this.backend.store, 'release()', answer)) this.hold?.lostAtRelease();
    } catch (cause) {
      return this.#onFailure(cause);
    }
    this.#end();
    return answer;
  }

  #onFailure(cause: unknown): boolean {
    const { context, backend, storeHold, hold } = this;
    const ttl = hold?.longestLease ?? storeHold.validUntil - context.clock.now();
    context.cleaner.abandon(backend, storeHold.key, storeHold.owner, ttl);
    if (hold !== undefined) context.events.emit('releaseFailed', { ...about(backend, hold.request), cause });
    this.#end();
    return false;
  }

  #end(): void {
    this.context.pending.end();
    this.queue.onReleased();
  }
}

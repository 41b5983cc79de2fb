import { campaign } from '../../core/campaign.js';
import { LockHandle } from '../../core/engine/lock-handle.js';
import type { Lock } from '../../core/engine/lock.js';
import { LockShutdownError } from '../../core/errors/index.js';
import type { LockRuntime } from '../../core/lock.runtime.js';
import { onAbort } from '../../utils/cancellation.js';
import type { Election, OnLeadershipAcquired, OnLeadershipLost } from './leader-election.decorator.js';

/** A provider that takes part. */
export type Participant = object & Partial<OnLeadershipAcquired & OnLeadershipLost>;

/** One instance of the application in one election: it campaigns again after each term, until the application shuts down. */
export class Candidate {
  readonly participants: Participant[] = [];
  /** The error of a participant, which names its class. */
  #reported: unknown;

  constructor(
    private readonly runtime: LockRuntime,
    readonly election: Election,
    private readonly onError: (what: string, error: unknown) => void,
  ) {}

  /** @param pause waits before it campaigns again after a failure, so that others can lead */
  async run(pause: () => Promise<void>): Promise<void> {
    const { key, ...options } = this.election;
    for (;;) {
      try {
        await campaign(this.runtime, key, options, (lock) => this.#lead(lock));
      } catch (error) {
        if (error instanceof LockShutdownError) return;
        if (error !== this.#reported) this.onError('it is no longer the leader, or could not be elected', error);
        await pause();
      }
    }
  }

  /** One term. It ends with the lock, or with an error of a participant. */
  async #lead(lock: Lock): Promise<void> {
    const stepDown = new AbortController();
    const leading = new LockHandle(lock, stepDown.signal);
    const ended = new Promise<void>((resolve) => {
      if (leading.signal.aborted) resolve();
      else onAbort(leading.signal, resolve);
    });
    const work = this.participants.map(async (participant) => {
      try {
        await participant.onLeadershipAcquired?.(leading);
      } catch (error) {
        this.onError(
          `${participant.constructor.name}.onLeadershipAcquired() failed, so this instance steps down`,
          error,
        );
        this.#reported = error;
        throw error;
      }
    });
    try {
      await Promise.race([ended, Promise.all(work).then(() => ended)]);
    } catch (error) {
      stepDown.abort(error);
      throw error;
    } finally {
      // All work stops soon, now that the signal has aborted. Nobody else is let in before.
      await Promise.allSettled(work);
      for (const participant of this.participants) await this.#notify(participant, leading);
    }
  }

  async #notify(participant: Participant, lock: Lock): Promise<void> {
    try {
      await participant.onLeadershipLost?.(lock);
    } catch (error) {
      this.onError(`${participant.constructor.name}.onLeadershipLost() failed`, error);
    }
  }
}

import { AsyncResource } from 'node:async_hooks';
import type { Lock } from '../../core/engine/holding/lock.js';
import type { LockEngine } from '../../core/engine/lock-engine.js';
import { LockLostError, LockShutdownError } from '../../core/errors/index.js';
import { Campaign } from '../../core/runtime/campaign.js';
import { onAbort } from '../../utils/cancellation.js';
import { WakeSignal } from '../../utils/wake-signal.js';
import { consume } from './hook-result.js';
import type { OnLeadershipAcquired, OnLeadershipLost } from './leader-election.decorator.js';

export type Participant = object & Partial<OnLeadershipAcquired & OnLeadershipLost>;

/** The pause between two campaigns lets others lead, and keeps a persistent error from flooding the log. */
const PAUSE_TTL_FRACTION = 1 / 3;

const IDENTITY = Symbol('nestjs-distributed-lock:participant');

/** This instance's candidacy in one election, on behalf of all its providers. */
export class Candidate {
  readonly #participants = new Map<unknown, Participant>();

  constructor(
    private readonly engine: LockEngine,
    readonly campaign: Campaign,
    private readonly onError: (what: string, error: unknown) => void,
  ) {}

  /** A provider counts once, even if it has several injection tokens. */
  add(participant: Participant): void {
    this.#participants.getOrInsert(identityOf(participant), participant);
  }

  has(participant: Participant): boolean {
    return this.#participants.has(identityOf(participant));
  }

  /** Campaigns again after each term, until the application shuts down. Never rejects. */
  async run(): Promise<void> {
    const { clock, shutdown } = this.engine;
    // In a worker without a server, nothing else may keep the process alive between two terms.
    const pause = new WakeSignal({ clock, keepAlive: true });
    onAbort(shutdown.announced, () => pause.notify());
    for (;;) {
      let wasDeposed = false;
      try {
        wasDeposed = await this.campaign.run((lock, stepDown) => this.#lead(lock, stepDown));
      } catch (error) {
        // The engine logs losses itself.
        const isExpected = error instanceof LockShutdownError || error instanceof LockLostError;
        if (!isExpected) this.onError('this instance could not be elected', error);
      }
      if (shutdown.announced.aborted) return;
      if (!wasDeposed) await pause.sleep(this.campaign.ttl * PAUSE_TTL_FRACTION);
    }
  }

  /** Runs one term, and resolves to whether the lock was lost. */
  async #lead(lock: Lock, stepDown: () => void): Promise<boolean> {
    let wasDeposed = false;
    onAbort(lock.signal, () => (wasDeposed = !lock.held));
    await Promise.all(
      [...this.#participants.values()].map((participant) => this.#runHooks(participant, lock, stepDown)),
    );
    return wasDeposed;
  }

  /** Resolves when the term has ended and both hooks have returned. */
  async #runHooks(participant: Participant, lock: Lock, stepDown: () => void): Promise<void> {
    // An earlier participant may already have stepped down.
    if (lock.signal.aborted) return;
    const call = async (hook: keyof Participant, signal?: AbortSignal): Promise<void> => {
      try {
        await consume(await participant[hook]?.(lock), signal);
      } catch (error) {
        if (isCancellation(error, lock)) return;
        const consequence = lock.signal.aborted ? '' : ', so this instance steps down';
        this.onError(`${participant.constructor.name}.${hook}() failed${consequence}`, error);
        stepDown();
      }
    };
    const notified = new Promise<void>((resolve) => {
      // Bound to the leader's call chain, so that the hook can still acquire locks during shutdown.
      const notify = AsyncResource.bind(() => resolve(call('onLeadershipLost')));
      onAbort(lock.signal, notify);
    });
    await Promise.all([call('onLeadershipAcquired', lock.signal), notified]);
  }
}

/** With Nest's `instrument` option, each token has its own Proxy. A marker property identifies the shared target. */
function identityOf(participant: Participant): unknown {
  if (!Object.hasOwn(participant, IDENTITY)) Reflect.defineProperty(participant, IDENTITY, { value: Symbol() });
  return Reflect.get(participant, IDENTITY) ?? participant;
}

function isCancellation(error: unknown, { key, signal }: Lock): boolean {
  if (!signal.aborted) return false;
  if (error === signal.reason || (error instanceof LockLostError && error.key === key)) return true;
  const { name, cause } = (error ?? {}) as Partial<Error>;
  // CanceledError is the axios equivalent of AbortError.
  return name === 'AbortError' || name === 'CanceledError' || cause === signal.reason;
}

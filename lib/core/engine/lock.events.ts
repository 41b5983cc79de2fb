import type { StoreGuarantees } from '../contract/index.js';
import { LockOptionsError } from '../errors/index.js';
import { show } from '../options/index.js';
import type { LockRequest } from './lock.request.js';

export interface LockEventAbout {
  readonly key: string;
  /** The name the store has in the module. */
  readonly store: string;
  /** What the key was made from (`order:<orderId>`), for statistics: keys are too many and too private. */
  readonly template: string | undefined;
}

/** The events of the engine. All times are ms. */
export interface LockEvents {
  /** `handedOff`: the lease was passed on within the process. */
  acquired: LockEventAbout & { readonly waited: number; readonly handedOff: boolean };
  /** A call gave up because another owner held the key. */
  contended: LockEventAbout & { readonly waited: number; readonly holder: string | undefined };
  /** A call gave up because the store did not answer. */
  unavailable: LockEventAbout & { readonly waited: number; readonly cause: unknown };
  /** A call has waited for one second for a key that its own async call chain holds. If the holder awaits that call, it cannot succeed. */
  nestedWait: LockEventAbout & { readonly waited: number };
  released: LockEventAbout & { readonly held: number };
  /** `atRelease`: found at the release, after the event `released`. */
  lost: LockEventAbout & { readonly held: number; readonly error: Error; readonly atRelease: boolean };
  /** A further caller of the process gets a lease without a request of its own. Emitted before that caller's `acquired`, with its template. */
  handedOff: LockEventAbout & { readonly handOffs: number };
  /** A lease was renewed, by the watchdog or by `extend()`. `remaining`: what it has now. */
  renewed: LockEventAbout & { readonly remaining: number };
  /** A renewal got no answer; it is tried again until the lock's time runs out. */
  renewalFailed: LockEventAbout & { readonly remaining: number; readonly cause: unknown };
  /** The handle of a lock was dropped (garbage-collected) without `release()`. The lock is still held and renewed. */
  leaked: LockEventAbout & { readonly held: number };
  /** A release got no answer; it is tried again in the background. */
  releaseFailed: LockEventAbout & { readonly cause: unknown };
  /** This process leads now: see `campaign()` and `@LeaderElection()`. */
  leadershipAcquired: LockEventAbout & { readonly fencingToken: bigint | undefined };
  /** It is no longer the leader. `led`: for how long it was. `lost`: its lock was lost; otherwise it stepped down. */
  leadershipLost: LockEventAbout & {
    readonly fencingToken: bigint | undefined;
    readonly led: number;
    readonly lost: boolean;
  };
  /** A job starts in this process. `scheduledAt`: the time of the claimed tick since the epoch, if there is one. */
  jobStarted: LockEventAbout & { readonly scheduledAt: number | undefined };
  /** This process skipped a call of a job. */
  jobSkipped: LockEventAbout & {
    readonly scheduledAt: number | undefined;
    /** `claimed`: `holder` has the tick. `overlap`: `holder` is still running the job. `late`: `maxDelay` has passed. */
    readonly reason: 'claimed' | 'overlap' | 'late' | 'shutdown';
    readonly holder?: string | undefined;
  };
  /** A store was opened. `backend`: what it is, such as `redis`. `description`: its mode and its server. */
  storeOpened: {
    readonly store: string;
    readonly backend: string;
    readonly description: string | undefined;
    readonly guarantees: StoreGuarantees;
  };
  /** A store has server settings under which locks can be lost, or another problem. */
  storeWarning: { readonly store: string; readonly warning: string };
}

/** What an event shows of its lock. */
export function about({ name }: { readonly name: string }, { key, template }: LockRequest): LockEventAbout {
  return { key, store: name, template };
}

export type LockEventName = keyof LockEvents;

export const LOCK_EVENT_NAMES: readonly LockEventName[] = [
  'acquired',
  'contended',
  'unavailable',
  'nestedWait',
  'released',
  'lost',
  'handedOff',
  'renewed',
  'renewalFailed',
  'leaked',
  'releaseFailed',
  'leadershipAcquired',
  'leadershipLost',
  'jobStarted',
  'jobSkipped',
  'storeOpened',
  'storeWarning',
];

export type LockEventListener<E extends LockEventName> = (event: LockEvents[E]) => void;

/** @throws LockOptionsError for an event that does not exist, or a listener that cannot be called */
export function checkListener(event: unknown, listener: unknown): void {
  if (!LOCK_EVENT_NAMES.includes(event as LockEventName)) {
    throw new LockOptionsError(`on(): there is no event ${show(event)}. There are: ${LOCK_EVENT_NAMES.join(', ')}.`);
  }
  if (typeof listener !== 'function')
    throw new LockOptionsError(`on(): the listener is ${show(listener)}, but must be a function.`);
}

/** Where an event goes besides its listeners: a channel of `node:diagnostics_channel`. */
export interface EventChannel {
  readonly hasSubscribers: boolean;
  publish(event: unknown): void;
}

/** Typed events. A listener that throws never breaks a lock: its error is handed to `onError`. */
export class LockEventHub {
  readonly #listeners = new Map<LockEventName, Set<(event: never) => void>>();
  readonly channels = new Map<LockEventName, EventChannel>();
  onError: ((error: unknown, event: LockEventName | 'tracer') => void) | undefined;

  /** @returns a function that ends the subscription */
  on<E extends LockEventName>(event: E, listener: LockEventListener<E>): () => void {
    const listeners = this.#listeners.get(event) ?? new Set();
    this.#listeners.set(event, listeners.add(listener));
    return () => listeners.delete(listener);
  }

  /** Whether anybody listens. What every single lock reports is not made for nobody. */
  has(event: LockEventName): boolean {
    return (this.#listeners.get(event)?.size ?? 0) > 0 || this.channels.get(event)?.hasSubscribers === true;
  }

  emit<E extends LockEventName>(name: E, event: LockEvents[E]): void {
    this.channels.get(name)?.publish(event);
    const listeners = this.#listeners.get(name) as Set<LockEventListener<E>> | undefined;
    if (listeners === undefined) return;
    for (const listener of listeners) {
      try {
        // An async listener has its own way of failing.
        const result = (listener as (event: LockEvents[E]) => unknown)(event);
        if (result instanceof Promise) result.catch((error: unknown) => this.onError?.(error, name));
      } catch (error) {
        this.onError?.(error, name);
      }
    }
  }
}

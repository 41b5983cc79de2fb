import type { StoreGuarantees } from '../../contract/index.js';
import { EventHub } from './event-hub.js';

/** The fields that identify the lock of an event. */
export interface LockEventSubject {
  readonly key: string;
  /** The name of the store in the module. */
  readonly store: string;
  /**
   * The template that the key was built from, such as `order:<orderId>`. Use it for metric labels instead of the key,
   * which may be sensitive and has unbounded cardinality. For `campaign()`, it defaults to the key.
   */
  readonly template: string | undefined;
}

/**
 * The payload of each lock event, by name. Durations (`waited`, `held`, `duration` and so on) are in milliseconds.
 *
 * Listeners run in the async context of the call, as do those of `lock.signal`. A wait that is cancelled by its
 * `signal`, by `abortOnDisconnect` or by a shutdown emits no event.
 *
 * Each event is also published on a channel of `node:diagnostics_channel`, whose name is in kebab case, such as
 * `nestjs-distributed-lock:leadership-acquired`.
 *
 * The module logs these events itself:
 *
 * - `error`: `lost`, `leaked`, and `jobFailed` of a durable job that has no retry left
 * - `warn`: `unavailable`, `renewalFailed`, `releaseFailed`, `nestedWait`, `storeWarning`, `jobDelayed`, `jobFailed`
 *   before a retry, most `jobSkipped`, and `contended` if a transaction is involved
 * - `log`: `storeOpened`, and the first success after an outage
 * - `debug`: any other `contended`, and `jobSkipped` if the tick was claimed or coalesced, or the job has already been
 *   skipped in this shutdown
 */
export interface LockEvents {
  /** A lock was acquired. `handedOff` is `true` if another holder in this process passed it on. */
  acquired: LockEventSubject & { readonly waited: number; readonly handedOff: boolean };
  /** A call gave up because another owner held the key. */
  contended: LockEventSubject & {
    readonly waited: number;
    readonly holder: string | undefined;
    /**
     * `holder`: a transaction of this process keeps the key until it ends. `caller`: this call has timed out in a
     * transaction, and the holder may be in one too.
     */
    readonly transaction?: 'holder' | 'caller' | undefined;
  };
  /** A call gave up because the store failed or did not respond. */
  unavailable: LockEventSubject & { readonly waited: number; readonly cause: unknown };
  /**
   * A call has waited for one second for a key that its own async call chain holds. If the holder awaits that call, it
   * cannot succeed.
   */
  nestedWait: LockEventSubject & { readonly waited: number };
  /** A holder released its lock. */
  released: LockEventSubject & { readonly held: number };
  /**
   * A lock was lost. `atRelease` is `true` if the loss was discovered by the release, in which case `released` was
   * emitted first.
   */
  lost: LockEventSubject & { readonly held: number; readonly error: Error; readonly atRelease: boolean };
  /** A lease was renewed, automatically or by `extend()`. `remaining` is its new time to expiry. */
  renewed: LockEventSubject & { readonly remaining: number };
  /** The store did not confirm a renewal. It is retried until the lease expires. */
  renewalFailed: LockEventSubject & { readonly remaining: number; readonly cause: unknown };
  /** A lock was garbage-collected without `release()`. It expires with its current lease. */
  leaked: LockEventSubject & { readonly held: number };
  /** The store did not confirm a release. It is retried in the background. */
  releaseFailed: LockEventSubject & { readonly cause: unknown };
  /** This process became the leader. See `campaign()` and `@LeaderElection()`. */
  leadershipAcquired: LockEventSubject & { readonly fencingToken: bigint | undefined };
  /**
   * This process stopped leading. `led` is the length of its term. `lost` is `true` if its lock was lost, and `false`
   * if it stepped down.
   */
  leadershipLost: LockEventSubject & {
    readonly fencingToken: bigint | undefined;
    readonly led: number;
    readonly lost: boolean;
  };
  /**
   * A job started in this process. `scheduledAt` is the time of the tick in milliseconds since the epoch, or
   * `undefined` for a direct call. Only a run with `catchUp` or `retries` has an `attempt`, which counts from 1.
   */
  jobStarted: LockEventSubject & { readonly scheduledAt: number | undefined; readonly attempt?: number };
  /** A job succeeded in this process. */
  jobFinished: LockEvents['jobStarted'] & { readonly duration: number };
  /**
   * A job threw in this process, or this process found that a durable run had ended without an outcome, as in a crash.
   * `error` is then a `LockLostError`.
   */
  jobFailed: LockEvents['jobStarted'] & { readonly error: unknown; readonly willRetry: boolean };
  /** A tick of a durable job has to wait, because `holder` has not finished the tick `behind`. */
  jobDelayed: LockEventSubject & { readonly scheduledAt: number; readonly behind: number; readonly holder: string };
  /** This process skipped a call of a job. */
  jobSkipped: LockEventSubject & {
    readonly scheduledAt: number | undefined;
    /**
     * `claimed`: `holder` has claimed the tick. `overlap`: `holder` is still running the job. `late`: `maxDelay` has
     * passed. `expired`: this tick, and maybe later ones, are older than `catchUp`. `coalesced`: a later tick runs in
     * place of them. `paused`: an operator has paused the job. `stopped`: its timer was stopped while the tick waited.
     * `shutdown`: the application is shutting down.
     */
    readonly reason: 'claimed' | 'overlap' | 'late' | 'expired' | 'coalesced' | 'paused' | 'stopped' | 'shutdown';
    readonly holder?: string | undefined;
  };
  /**
   * A store was opened. `backend` is its kind, such as `redis`, and `description` names its server and namespace.
   *
   * The stores open before `LockService` exists, so its `on()` misses this event and `storeWarning` at start-up. To
   * receive them, subscribe to their diagnostics channels before `NestFactory.create()`.
   */
  storeOpened: {
    readonly store: string;
    readonly backend: string;
    readonly description: string | undefined;
    readonly guarantees: StoreGuarantees;
  };
  /**
   * A store reported a problem that fails no call: a server setting under which locks can be lost, or repeated failures
   * of its clean-up or of a wait without a deadline.
   */
  storeWarning: { readonly store: string; readonly warning: string };
}

/** Returns the fields that identify a request's lock in an event. */
export function about(
  { name }: { readonly name: string },
  { key, template }: { readonly key: string; readonly template?: string | undefined },
): LockEventSubject {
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
  'renewed',
  'renewalFailed',
  'leaked',
  'releaseFailed',
  'leadershipAcquired',
  'leadershipLost',
  'jobStarted',
  'jobFinished',
  'jobFailed',
  'jobDelayed',
  'jobSkipped',
  'storeOpened',
  'storeWarning',
];

export type LockEventListener<E extends LockEventName> = (event: LockEvents[E]) => void;

export class LockEventHub extends EventHub<LockEvents> {
  constructor() {
    super(LOCK_EVENT_NAMES);
  }
}

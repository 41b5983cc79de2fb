import type { StoreGuarantees } from '../../contract/index.js';
import { EventHub } from './event-hub.js';

/** The fields that identify the lock of an event. */
export interface LockEventSubject {
  readonly key: string;
  /** The name of the store in the module. */
  readonly store: string;
  /**
   * The key's template, such as `order:<orderId>`. Use it for metric labels, because keys are numerous and may be
   * sensitive. For `campaign()`, it defaults to the key.
   */
  readonly template: string | undefined;
}

/**
 * The payload of each lock event, by name. Durations are in milliseconds. Listeners run in the async context of the
 * call. A wait that a signal, a disconnect or a shutdown cancels emits no event.
 *
 * The module logs these events itself:
 *
 * - `error`: `lost`, `leaked`, and a durable job's final `jobFailed`
 * - `warn`: `unavailable`, `renewalFailed`, `releaseFailed`, `nestedWait`, `storeWarning`, `jobDelayed`, `jobFailed`
 *   before a retry, most `jobSkipped`, and `contended` if a transaction is involved
 * - `log`: `storeOpened`
 * - `debug`: any other `contended` or `jobSkipped`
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
   * A call has waited one second for a key that its own call chain holds, which is a deadlock if the holder awaits it.
   */
  nestedWait: LockEventSubject & { readonly waited: number };
  /** A holder released its lock. */
  released: LockEventSubject & { readonly held: number };
  /** A lock was lost. With `atRelease`, the release has discovered that, and `released` was emitted first. */
  lost: LockEventSubject & { readonly held: number; readonly error: Error; readonly atRelease: boolean };
  /** A lease was renewed, automatically or by `extend()`. `remaining` is its new time to expiry. */
  renewed: LockEventSubject & { readonly remaining: number };
  /** The store did not confirm a renewal. It is retried until the lease expires. */
  renewalFailed: LockEventSubject & { readonly remaining: number; readonly cause: unknown };
  /** A lock was garbage-collected without `release()`. It expires with its current lease. */
  leaked: LockEventSubject & { readonly held: number };
  /** The store did not confirm a release. It is retried in the background. */
  releaseFailed: LockEventSubject & { readonly cause: unknown };
  /** This process became the leader. */
  leadershipAcquired: LockEventSubject & { readonly fencingToken: bigint | undefined };
  /** This process stopped leading after `led` ms. Unless its lock was `lost`, it stepped down. */
  leadershipLost: LockEventSubject & {
    readonly fencingToken: bigint | undefined;
    readonly led: number;
    readonly lost: boolean;
  };
  /**
   * A job started in this process. `scheduledAt` is the tick in milliseconds since the epoch, or `undefined` for a
   * direct call. Only a durable run has an `attempt`, which counts from 1.
   */
  jobStarted: LockEventSubject & { readonly scheduledAt: number | undefined; readonly attempt?: number };
  /** A job succeeded in this process. */
  jobFinished: LockEvents['jobStarted'] & { readonly duration: number };
  /** A job threw in this process. Or it found a durable run that had crashed, and `error` is a `LockLostError`. */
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
   * A store was opened. `backend` is its kind, such as `redis`, and `description` names its server and namespace. This
   * and `storeWarning` precede `LockService` at start-up, so subscribe to their diagnostics channels before
   * `NestFactory.create()`.
   */
  storeOpened: {
    readonly store: string;
    readonly backend: string;
    readonly description: string | undefined;
    readonly guarantees: StoreGuarantees;
  };
  /** A store reported a problem that fails no call, such as a server setting under which locks can be lost. */
  storeWarning: { readonly store: string; readonly warning: string };
}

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

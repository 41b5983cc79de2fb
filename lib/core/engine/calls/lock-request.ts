import type { LockMode } from '../../contract/index.js';
import type { LockContendedError } from '../../errors/index.js';
import type { ResolvedLockOptions } from '../../options/index.js';
import type { Backend } from '../backend/backend.js';

/** The options that apply to each key of a call. Durations are in ms. */
interface KeyOptions extends Pick<ResolvedLockOptions, 'renew' | 'wait' | 'maxHold' | 'minHold' | 'maxWaiters'> {
  /** Default: exclusive. */
  readonly mode?: LockMode | undefined;
}

/** A request for one key. */
export interface LockRequest extends KeyOptions {
  readonly key: string;
  readonly ttl: number;
  /** Whether the caller may receive a lease by hand-off, and pass it on. */
  readonly handOff: boolean;
  readonly ignoreTransaction?: boolean;
  /** Cancels the wait. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Whether the hold may last until a server disconnects its client. The shutdown waits for it only after the
   * application's last hook.
   */
  readonly endless?: boolean | undefined;
  /** Whether the caller has a result for a taken key. A holder in its own call chain is then ordinary contention. */
  readonly handlesContention?: boolean | undefined;
  /**
   * For an exclusive lock with `wait: 0`: returns whether a transient failure of the store is retried. A retry
   * has the same owner token, so it cannot mistake a grant whose reply was lost for another holder.
   */
  readonly shouldRetry?: (() => boolean) | undefined;
  /**
   * For a long wait whose failure no caller receives: returns how much of `wait` applies now. The result can grow while
   * the call waits, but never shrinks.
   */
  readonly currentWait?: (() => number) | undefined;
  /** The key template for events and telemetry, such as `order:<orderId>`. */
  readonly template?: string | undefined;
}

/** A request for one or more keys, all or none. */
export interface LockCall extends Pick<
  LockRequest,
  'signal' | 'endless' | 'handlesContention' | 'shouldRetry' | 'currentWait'
> {
  readonly backend: Backend;
  /** Canonical, so that the spellings of an ID share one lock. */
  readonly keys: readonly string[];
  readonly options: KeyOptions &
    Pick<ResolvedLockOptions, 'ttl' | 'reentrant' | 'onLost' | 'ignoreTransaction' | 'enabled'> &
    Partial<Pick<ResolvedLockOptions, 'ignoreSnapshot' | 'awaitRelease'>>;
  /**
   * Called once the call has its keys, unless it has only re-entered them. A rejection releases them and fails it.
   *
   * @param grantedAt the moment at which the last of them came from another holder
   */
  readonly onGranted?: ((grantedAt: number, options: LockCall['options']) => Promise<void> | undefined) | undefined;
  /** One template for all keys, or one for each. */
  readonly template?: string | readonly string[] | undefined;
}

/** A call that runs a callback while holding its keys. */
export interface BodyCall<T> extends LockCall {
  /** Returns the fallback result for a contended call. Default: the error is thrown. */
  readonly onContended?: ((error: LockContendedError) => T | Promise<T>) | undefined;
  /** Aborts `lock.signal` without ending the lock, for example when the client disconnects. */
  readonly bodySignal?: AbortSignal | undefined;
  /** Called before the keys are released, whether by the callback or after it. Must be idempotent. */
  readonly beforeRelease?: (() => void) | undefined;
}

/** Returns the maximum number of concurrent holders that the options allow. */
export function limitOf({ mode }: Pick<KeyOptions, 'mode'>): number {
  return mode?.limit ?? 1;
}

/** Whether a call waits for its release. Only the reply to that can show that the lock was held to the end. */
export function awaitsRelease({ awaitRelease, onLost }: LockCall['options']): boolean {
  return awaitRelease !== false || onLost === 'throw';
}

/** Returns the request for one of the keys of a call. */
export function requestFor(call: LockCall, key: string): LockRequest {
  const { mode, renew, wait, maxHold, minHold, maxWaiters, ignoreTransaction } = call.options;
  const template = typeof call.template === 'object' ? call.template[call.keys.indexOf(key)] : call.template;
  const { signal, endless, handlesContention, shouldRetry, currentWait } = call;
  return {
    key,
    mode,
    ttl: call.backend.ttlOf(call.options),
    renew,
    wait,
    maxHold,
    minHold,
    maxWaiters,
    handOff: true,
    ignoreTransaction,
    template,
    signal,
    endless,
    handlesContention,
    shouldRetry,
    currentWait,
  };
}

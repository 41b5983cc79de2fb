import type { LockMode } from '../../contract/index.js';
import type { LockContendedError } from '../../errors/index.js';
import type { ResolvedLockOptions } from '../../options/index.js';
import type { Backend } from '../backend/backend.js';

/** The options of each key of a call. Durations are in ms. */
interface KeyOptions extends Pick<ResolvedLockOptions, 'renew' | 'wait' | 'maxHold' | 'minHold' | 'maxWaiters'> {
  readonly mode?: LockMode | undefined;
}

export interface LockRequest extends KeyOptions {
  readonly key: string;
  readonly ttl: number;
  readonly handOff: boolean;
  readonly ignoreTransaction?: boolean;
  readonly signal?: AbortSignal | undefined;
  /** Whether the hold may last until a client is disconnected. The shutdown awaits it only after the last hook. */
  readonly endless?: boolean | undefined;
  /** Whether the caller has a fallback. A holder in its own call chain is then ordinary contention. */
  readonly handlesContention?: boolean | undefined;
  /**
   * For an exclusive lock with `wait: 0`: returns whether a transient failure is retried. A retry has the same owner
   * token, so it cannot mistake a grant whose reply was lost for another holder.
   */
  readonly shouldRetry?: (() => boolean) | undefined;
  /** For a long wait whose failure no caller receives: returns how much of `wait` applies now. It never shrinks. */
  readonly currentWait?: (() => number) | undefined;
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
   * Called when the call has its keys, unless it has only re-entered them. A rejection releases them.
   *
   * @param grantedAt the moment at which the last key came from another holder
   */
  readonly onGranted?: ((grantedAt: number, options: LockCall['options']) => Promise<void> | undefined) | undefined;
  readonly template?: string | readonly string[] | undefined;
}

export interface BodyCall<T> extends LockCall {
  readonly onContended?: ((error: LockContendedError) => T | Promise<T>) | undefined;
  /** Aborts `lock.signal` without ending the lock, for example when the client disconnects. */
  readonly bodySignal?: AbortSignal | undefined;
  /** Called before the keys are released. Must be idempotent. */
  readonly beforeRelease?: (() => void) | undefined;
}

export function limitOf({ mode }: Pick<KeyOptions, 'mode'>): number {
  return mode?.limit ?? 1;
}

/** Only the reply to the release shows that the lock was held to the end, as `onLost: 'throw'` requires. */
export function awaitsRelease({ awaitRelease, onLost }: LockCall['options']): boolean {
  return awaitRelease !== false || onLost === 'throw';
}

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

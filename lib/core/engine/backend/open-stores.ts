import { backoff } from '../../../utils/backoff.js';
import { onAbort } from '../../../utils/cancellation.js';
import { WakeSignal } from '../../../utils/wake-signal.js';
import type { Clock } from '../../contract/index.js';
import { detailOf, isRetryable } from '../../errors/index.js';
import type { AnyNamedStore } from './named-store.js';

/** About as long as `TypeOrmModule` and `MongooseModule` wait for their servers. */
export const DEFAULT_STARTUP_TIMEOUT = 30_000;

const RETRY_BACKOFF = { initial: 100, max: 1_000 };
const LOG_INTERVAL_MS = 3_000;

export interface StartupWait {
  /** How long failures are retried, in ms. */
  readonly timeout: number;
  readonly log?: ((line: string) => void) | undefined;
}

/**
 * Opens stores concurrently, and retries them until the timeout, after which each may still open until its next
 * failure. A failure that a store reports during an attempt counts too.
 *
 * @throws the first failure that is not retried. Other attempts can go on until their stores are closed.
 */
export async function openStores(
  stores: Iterable<AnyNamedStore>,
  { timeout, log }: StartupWait,
  clock: Clock,
  closed?: AbortSignal,
): Promise<void> {
  const deadline = clock.now() + timeout;
  const ended = new AbortController();
  const stopListening = closed && onAbort(closed, () => ended.abort(closed.reason));

  const open = async (named: AnyNamedStore): Promise<void> => {
    const pause = new WakeSignal({ clock, keepAlive: true });
    onAbort(ended.signal, () => pause.fail(ended.signal.reason));
    const isFinal = (error: unknown): boolean => clock.now() >= deadline || !isRetryable(error) || ended.signal.aborted;
    let loggedAt = -Infinity;
    const logRetry = (error: unknown): void => {
      const now = clock.now();
      if (now - loggedAt < LOG_INTERVAL_MS) return;
      loggedAt = now;
      log?.(describeRetry(named, error, deadline - now));
    };
    for (let retries = 0; ; retries += 1) {
      try {
        await new Promise<void>((resolve, reject) => {
          named.onFailure = (cause) => (isFinal(cause) ? reject(cause) : logRetry(cause));
          named.open().then(resolve, reject);
        });
        return;
      } catch (error) {
        if (isFinal(error)) throw error;
        logRetry(error);
        await pause.sleep(Math.min(backoff(retries, RETRY_BACKOFF), deadline - clock.now()));
      }
    }
  };

  try {
    await Promise.all([...stores].map(open));
  } finally {
    stopListening?.();
    ended.abort();
  }
}

function describeRetry({ name, store }: AnyNamedStore, error: unknown, remaining: number): string {
  const retry = `The start-up retries for another ${Math.ceil(remaining / 1_000)} s (startupTimeout)`;
  return `The store "${name}" (${store.name}) could not be opened. ${retry}: ${detailOf(error)}`;
}

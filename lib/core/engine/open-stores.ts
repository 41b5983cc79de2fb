import { backoff } from '../../utils/backoff.js';
import { onAbort } from '../../utils/cancellation.js';
import { printable } from '../../utils/printable.js';
import { WakeSignal } from '../../utils/wake-signal.js';
import type { Clock } from '../contract/index.js';
import { detailOf, isRetryable } from '../errors/index.js';

/** About as long as `TypeOrmModule` and `MongooseModule` wait for their servers. */
export const DEFAULT_STARTUP_TIMEOUT = 30_000;

const RETRY_BACKOFF = { initial: 100, max: 1_000 };
const LOG_INTERVAL_MS = 3_000;

/** A lock store or a record store, with its name in the module. */
interface Openable {
  readonly name: string;
  readonly store: { readonly name: string };
  /** Makes one attempt. */
  open(): Promise<void>;
}

/** How a start-up waits for its stores. */
export interface StartupWait {
  /** For how long failed attempts are retried, in ms. With `0`, there is one attempt. */
  readonly timeout: number;
  /** Receives the first failure of each store that is retried, and then one every few seconds. */
  readonly log?: ((line: string) => void) | undefined;
}

/**
 * Opens stores side by side, and retries each one whose failure is retryable. An attempt that is in progress when the
 * timeout expires may finish.
 *
 * @param closed ends the retries
 * @throws the first failure that is not retried, after which no other store is retried either
 */
export async function openStores(
  stores: Iterable<Openable>,
  { timeout, log }: StartupWait,
  clock: Clock,
  closed?: AbortSignal,
): Promise<void> {
  const deadline = clock.now() + timeout;
  const ended = new AbortController();
  const stopListening = closed && onAbort(closed, () => ended.abort(closed.reason));

  const open = async (backend: Openable): Promise<void> => {
    const pause = new WakeSignal({ clock, keepAlive: true });
    onAbort(ended.signal, () => pause.fail(ended.signal.reason));
    let loggedAt = -Infinity;
    for (let retries = 0; ; retries += 1) {
      try {
        await backend.open();
        return;
      } catch (error) {
        const now = clock.now();
        if (now >= deadline || !isRetryable(error) || ended.signal.aborted) throw error;
        if (now - loggedAt >= LOG_INTERVAL_MS) {
          loggedAt = now;
          log?.(describeRetry(backend, error, deadline - now));
        }
        await pause.sleep(Math.min(backoff(retries, RETRY_BACKOFF), deadline - now));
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

function describeRetry({ name, store }: Openable, error: unknown, remaining: number): string {
  const retry = `The start-up retries for another ${Math.ceil(remaining / 1_000)} s (startupTimeout)`;
  return printable(`The store "${name}" (${store.name}) could not be opened. ${retry}: ${detailOf(error)}`);
}

import { SharedListener } from './shared-listener.js';

const aborts = new SharedListener<AbortSignal>((signal, listener) => {
  signal.addEventListener('abort', listener, { once: true });
  return () => signal.removeEventListener('abort', listener);
});

/**
 * A lightweight `AbortSignal`. Every request needs one, and creating a real signal costs more than acquiring a free
 * lock.
 */
export interface Cancellation {
  readonly aborted: boolean;
  readonly reason: unknown;
  /** Registers a callback for the abort, and returns a function that removes it. */
  onAbort(callback: () => void): () => void;
}

/** Registers a callback for the signal's abort, and returns a function that removes it. */
export function onAbort(signal: AbortSignal | Cancellation, callback: () => void): () => void {
  return 'onAbort' in signal ? signal.onAbort(callback) : aborts.add(signal, callback);
}

/** Settles like `promise`, or rejects with the signal's reason if it aborts first. A later outcome is ignored. */
export function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason as Error);
    if (signal.aborted) abort();
    signal.addEventListener('abort', abort);
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort));
  });
}

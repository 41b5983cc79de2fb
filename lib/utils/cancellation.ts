import { SharedListener } from './shared-listener.js';

const aborts = new SharedListener<AbortSignal>((signal, listener) => {
  signal.addEventListener('abort', listener, { once: true });
  return () => signal.removeEventListener('abort', listener);
});

export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  return aborts.add(signal, callback);
}

/** Settles like `promise`, or rejects with the signal's reason if it aborts first. */
export function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason as Error);
    if (signal.aborted) abort();
    signal.addEventListener('abort', abort);
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort));
  });
}

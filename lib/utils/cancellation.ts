import { SharedListener } from './shared-listener.js';

const aborts = new SharedListener<AbortSignal>((signal, listener) => {
  signal.addEventListener('abort', listener, { once: true });
  return () => signal.removeEventListener('abort', listener);
});

/** What can end a wait. Each request of a handler has one: an `AbortSignal` takes longer to make than a free key to lock. */
export interface Cancellation {
  readonly aborted: boolean;
  readonly reason: unknown;
  /** Calls back when it aborts. @returns a function that ends it */
  onAbort(callback: () => void): () => void;
}

/** Calls back when the signal aborts. @returns a function that ends it */
export function onAbort(signal: AbortSignal | Cancellation, callback: () => void): () => void {
  return 'onAbort' in signal ? signal.onAbort(callback) : aborts.add(signal, callback);
}

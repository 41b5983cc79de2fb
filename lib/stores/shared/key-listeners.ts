import { EventEmitter } from 'node:events';

/** Who is notified when something happens to a key. */
export class KeyListeners {
  readonly #events = new EventEmitter().setMaxListeners(0);

  /** Returns a function that removes the listener. */
  add(key: string, listener: () => void): () => void {
    const event = eventOf(key);
    this.#events.on(event, listener);
    return () => void this.#events.off(event, listener);
  }

  notify(key: string): void {
    this.#events.emit(eventOf(key));
  }
}

// Some names have a meaning of their own, such as `error`.
const eventOf = (key: string): string => `key ${key}`;

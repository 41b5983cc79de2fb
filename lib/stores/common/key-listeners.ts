import { EventEmitter } from 'node:events';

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

// The prefix avoids event names that EventEmitter treats specially, such as `error`.
const eventOf = (key: string): string => `key ${key}`;

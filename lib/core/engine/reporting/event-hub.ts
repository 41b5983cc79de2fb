import { show } from '../../../utils/show.js';
import { LockOptionsError } from '../../errors/index.js';

interface EventChannel {
  readonly hasSubscribers: boolean;
  publish(event: unknown): void;
}

type NameOf<Events> = keyof Events & string;

/** A typed event emitter. Listener errors go to `onError`, and cannot affect a call. */
export class EventHub<Events> {
  readonly #listeners = new Map<string, Set<(event: never) => unknown>>();
  readonly channels = new Map<string, EventChannel>();
  /** `source` is the name of the event, or `tracer`. */
  onError: ((error: unknown, source: string) => void) | undefined;

  constructor(readonly names: readonly NameOf<Events>[]) {}

  on<E extends NameOf<Events>>(event: E, listener: (event: Events[E]) => void): () => void {
    if (!this.names.includes(event))
      throw new LockOptionsError(`on(): there is no event ${show(event)}. Valid events: ${this.names.join(', ')}.`);
    if (typeof listener !== 'function')
      throw new LockOptionsError(`on(): the listener is ${show(listener)}, but must be a function.`);
    const listeners = this.#listeners.getOrInsert(event, new Set()).add(listener);
    return () => listeners.delete(listener);
  }

  /** Whether an event has subscribers, so that it need not be built otherwise. */
  has(event: NameOf<Events>): boolean {
    return (this.#listeners.get(event)?.size ?? 0) > 0 || this.channels.get(event)?.hasSubscribers === true;
  }

  emit<E extends NameOf<Events>>(name: E, event: Events[E]): void {
    this.channels.get(name)?.publish(event);
    const listeners = this.#listeners.get(name) as Set<(event: Events[E]) => unknown> | undefined;
    if (listeners === undefined) return;
    // A copy, because a listener that subscribes again would otherwise receive this event without end.
    for (const listener of [...listeners]) {
      // An earlier listener may have unsubscribed it.
      if (!listeners.has(listener)) continue;
      try {
        // An async listener fails by rejecting, which the catch block does not see.
        const result = listener(event);
        if (result instanceof Promise) result.catch((error: unknown) => this.onError?.(error, name));
      } catch (error) {
        this.onError?.(error, name);
      }
    }
  }
}

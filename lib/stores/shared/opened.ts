import type { LockUnavailableError } from '../../core/errors/index.js';
import { attempt } from '../../utils/attempt.js';
import { closedError, notOpenError } from './store-state.js';

/** When an opening is to end, and where it reports its failures. */
export interface Opening {
  /** Aborted when the store is closed: the opening fails at once. */
  readonly signal: AbortSignal;
  /** Called with each failure after which it goes on trying. */
  readonly onTrouble: (cause: unknown) => void;
}

export interface Openable<T> {
  /** The store's name. */
  readonly name: string;
  make(opening: Opening): Promise<T>;
  end(opened: T, closed: LockUnavailableError): Promise<void>;
}

/** What a store opens once, and has until it is closed. An opening that has failed may be tried again. */
export class Opened<T> {
  #opening: Promise<T> | undefined;
  #current: T | undefined;
  #closing: Promise<void> | undefined;
  readonly #ending = new AbortController();

  constructor(private readonly way: Openable<T>) {}

  /** Also after it was closed; `undefined` until it is open. */
  get current(): T | undefined {
    return this.#current;
  }

  /** @throws LockUnavailableError when it is closed, or not open yet */
  get(): T {
    if (this.#closing) throw closedError(this.way.name);
    if (this.#current === undefined) throw notOpenError(this.way.name);
    return this.#current;
  }

  /** What `work` gives; rejects when it is closed, or not open yet. */
  use<R>(work: (opened: T) => Promise<R>): Promise<R> {
    return attempt(() => work(this.get()));
  }

  async open(onTrouble: Opening['onTrouble'] = () => undefined): Promise<void> {
    if (this.#closing) throw closedError(this.way.name);
    this.#opening ??= this.way.make({ signal: this.#ending.signal, onTrouble });
    const opening = this.#opening;
    try {
      this.#current = await opening;
    } catch (error) {
      if (this.#opening === opening) this.#opening = undefined;
      throw error;
    }
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#ending.abort(closedError(this.way.name));
    const opened = await this.#opening?.catch(() => undefined);
    if (opened !== undefined) await this.way.end(opened, closedError(this.way.name));
  }
}

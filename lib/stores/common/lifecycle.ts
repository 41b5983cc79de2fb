import type { RetryListener } from '../../core/contract/index.js';
import type { LockStoreError } from '../../core/errors/index.js';
import { asOpenError, closedError, notOpenError } from './store-errors.js';

export interface Opening {
  /** Aborted when the store is closed. The attempt must then fail immediately. */
  readonly signal: AbortSignal;
  readonly onRetry: RetryListener;
}

interface LifecycleSteps<T> {
  readonly name: string;
  open(opening: Opening): Promise<T>;
  close?(resources: T, closed: LockStoreError): Promise<void>;
  /** Closes what exists even if the store never opened, such as a pool. Runs last. */
  dispose?(closed: LockStoreError): Promise<void>;
}

/** Manages the resources that a store opens once and keeps until it is closed. A failed `open()` may be retried. */
export class Lifecycle<T> {
  #opening: Promise<T> | undefined;
  /** Wrapped, because a store may have no resources of its own. */
  #opened: { readonly resources: T } | undefined;
  #closing: Promise<void> | undefined;
  readonly #closed = new AbortController();

  constructor(private readonly steps: LifecycleSteps<T>) {}

  /** The resources, which remain readable after `close()`. */
  get current(): T | undefined {
    return this.#opened?.resources;
  }

  get signal(): AbortSignal {
    return this.#closed.signal;
  }

  get(): T {
    if (this.#closing) throw closedError(this.steps.name);
    if (this.#opened === undefined) throw notOpenError(this.steps.name);
    return this.#opened.resources;
  }

  use<R>(work: (resources: T) => Promise<R>): Promise<R> {
    return Promise.try(() => work(this.get()));
  }

  async open(onRetry?: RetryListener): Promise<void> {
    if (this.#closing) throw closedError(this.steps.name);
    this.#opening ??= this.steps.open({
      signal: this.#closed.signal,
      onRetry: (cause, options) => onRetry?.(asOpenError(cause), options),
    });
    const opening = this.#opening;
    try {
      this.#opened = { resources: await opening };
    } catch (error) {
      if (this.#opening === opening) this.#opening = undefined;
      throw asOpenError(error);
    }
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#closed.abort(closedError(this.steps.name));
    await this.#opening?.then(
      (resources) => this.steps.close?.(resources, closedError(this.steps.name)),
      () => undefined,
    );
    await this.steps.dispose?.(closedError(this.steps.name));
  }
}

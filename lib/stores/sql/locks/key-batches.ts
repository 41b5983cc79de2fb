import { droppedError } from '../pool/connection-slots.js';

interface Pending<Call, Result> {
  readonly call: Call;
  readonly signal: AbortSignal | undefined;
  readonly resolve: (result: Result) => void;
  readonly reject: (error: unknown) => void;
}

/** Keeps one batch of calls in flight for each key. The calls that arrive meanwhile form its next batch. */
export class KeyBatches<Call, Result> {
  /** The next batch of each key that has one in flight. */
  readonly #next = new Map<string, Pending<Call, Result>[]>();

  /** @param send returns the results in the order of the calls */
  constructor(private readonly send: (key: string, calls: readonly Call[]) => Promise<readonly Result[]>) {}

  /** @param signal drops the call, unless its batch has started */
  run(key: string, call: Call, signal?: AbortSignal): Promise<Result> {
    return new Promise((resolve, reject) => {
      (this.#next.get(key) ?? this.#open(key)).push({ call, signal, resolve, reject });
    });
  }

  #open(key: string): Pending<Call, Result>[] {
    const next: Pending<Call, Result>[] = [];
    this.#next.set(key, next);
    // Calls that are made together share the first batch.
    queueMicrotask(() => void this.#drain(key, next));
    return next;
  }

  /** Sends batches until none is left. Never rejects. */
  async #drain(key: string, next: Pending<Call, Result>[]): Promise<void> {
    while (next.length > 0) {
      const batch: Pending<Call, Result>[] = [];
      for (const pending of next.splice(0)) {
        if (pending.signal?.aborted) pending.reject(droppedError());
        else batch.push(pending);
      }
      if (batch.length === 0) break;
      try {
        const calls = batch.map(({ call }) => call);
        const results = await this.send(key, calls);
        batch.forEach(({ resolve }, index) => resolve(results[index] as Result));
      } catch (error) {
        for (const { reject } of batch) reject(error);
      }
    }
    this.#next.delete(key);
  }
}

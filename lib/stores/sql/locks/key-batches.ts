import { droppedError } from '../pool/connection-slots.js';

interface Pending<Call, Result> {
  readonly call: Call;
  readonly signal: AbortSignal | undefined;
  readonly resolve: (result: Result) => void;
  readonly reject: (error: unknown) => void;
}

interface Lane<Call, Result> {
  readonly next: Pending<Call, Result>[];
  inFlight: number;
}

/** Limits the batches in flight for each key. Calls that arrive meanwhile form the next batch. */
export class KeyBatches<Call, Result> {
  readonly #lanes = new Map<string, Lane<Call, Result>>();

  /** @param send returns the results in the order of the calls */
  constructor(
    private readonly send: (key: string, calls: readonly Call[]) => Promise<readonly Result[]>,
    private readonly maxInFlight = 1,
  ) {}

  /** @param signal drops the call, unless its batch has started */
  run(key: string, call: Call, signal?: AbortSignal): Promise<Result> {
    return new Promise((resolve, reject) => {
      const lane = this.#lanes.getOrInsertComputed(key, () => ({ next: [], inFlight: 0 }));
      if (lane.next.push({ call, signal, resolve, reject }) > 1 || lane.inFlight === this.maxInFlight) return;
      lane.inFlight += 1;
      // Calls that are made together share a batch.
      queueMicrotask(() => void this.#drain(key, lane));
    });
  }

  /** Never rejects. */
  async #drain(key: string, lane: Lane<Call, Result>): Promise<void> {
    while (lane.next.length > 0) {
      const batch: Pending<Call, Result>[] = [];
      for (const pending of lane.next.splice(0)) {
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
    lane.inFlight -= 1;
    if (lane.inFlight === 0) this.#lanes.delete(key);
  }
}

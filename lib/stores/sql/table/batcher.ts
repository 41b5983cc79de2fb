import type { StatementQueue } from './statement-queue.js';

const MAX_BATCH_SIZE = 128;
/**
 * A batch that one key has failed is split into this many parts. Each level of splitting costs a round trip and a lock
 * timeout.
 */
const SPLIT_PARTS = 12;

/** Node's own, also under a test's fake timers, which would hold back every call after the first. */
const atEndOfTurn = setImmediate;

/** An operation on one row that can also be done for many rows in one statement. */
export interface BatchOperation<Call, Result> {
  /** Sends a single call. It may wait for its row. */
  one(call: Call): Promise<Result>;
  /**
   * Sends calls for distinct keys. Returns their results in order, with `undefined` for a call that was skipped and
   * must be sent alone.
   */
  many(calls: readonly Call[]): Promise<readonly (Result | undefined)[]>;
  /** Whether `many` was rolled back for a reason that may concern only one of its keys. */
  isKeyError(error: unknown): boolean;
}

interface Pending<Call, Result> {
  readonly call: Call;
  readonly resolve: (result: Result | Promise<Result>) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Sends concurrent calls as one statement, which costs one round trip and one commit.
 *
 * A call is sent at once when no statement is in flight. Otherwise it joins a batch, which collects calls until the
 * event loop's turn has ended and a connection is free.
 */
export class Batcher<Call extends { readonly key: string }, Result> {
  /** The batch that still accepts calls, by key. */
  #open: Map<string, Pending<Call, Result>> | undefined;

  constructor(
    private readonly queue: StatementQueue,
    private readonly operation: BatchOperation<Call, Result>,
  ) {}

  run(call: Call): Promise<Result> {
    // A statement cannot change a row twice.
    const isAlone = this.#open === undefined ? this.queue.isIdle : this.#open.has(call.key);
    if (isAlone) return this.#sendAlone(call);
    return new Promise((resolve, reject) => {
      const batch = (this.#open ??= this.#openBatch());
      batch.set(call.key, { call, resolve, reject });
      if (batch.size === MAX_BATCH_SIZE) this.#open = undefined;
    });
  }

  #openBatch(): Map<string, Pending<Call, Result>> {
    const batch = new Map<string, Pending<Call, Result>>();
    const close = (): Pending<Call, Result>[] => {
      if (this.#open === batch) this.#open = undefined;
      return [...batch.values()];
    };
    atEndOfTurn(() => void this.#send(close));
    return batch;
  }

  #sendAlone(call: Call): Promise<Result> {
    return this.queue.run(() => this.operation.one(call));
  }

  /** Settles every call of a batch. Never rejects. @param close returns the calls, which are final from then on */
  async #send(close: () => readonly Pending<Call, Result>[]): Promise<void> {
    try {
      const results = await this.queue.run(() => this.#execute(close().map(({ call }) => call)));
      close().forEach(({ call, resolve }, index) => resolve(results[index] ?? this.#sendAlone(call)));
    } catch (error) {
      const batch = close();
      if (batch.length > 1 && this.operation.isKeyError(error)) this.#split(batch);
      else for (const { reject } of batch) reject(error);
    }
  }

  async #execute(calls: readonly Call[]): Promise<readonly (Result | undefined)[]> {
    return calls.length > 1 ? this.operation.many(calls) : [await this.operation.one(calls[0] as Call)];
  }

  #split(batch: readonly Pending<Call, Result>[]): void {
    const size = Math.ceil(batch.length / SPLIT_PARTS);
    for (let from = 0; from < batch.length; from += size) void this.#send(() => batch.slice(from, from + size));
  }
}

import { LockStoreError } from '../../core/errors/index.js';
import { atEndOfTurn } from '../../utils/end-of-turn.js';
import { chunksOf } from '../../utils/in-chunks.js';
import type { BlockedKeys } from './blocked-keys.js';

const MAX_BATCH_SIZE = 128;
/** The number of parts into which a failed batch is split. Each level costs a round trip and a lock timeout. */
const SPLIT_PARTS = 12;

/** Thrown for a batch that has changed nothing. Each of its calls is then sent alone. */
export class BatchDeclined extends LockStoreError {
  constructor() {
    super('The calls of this batch must be sent alone');
  }
}

/** An operation on one row or, on some servers, on many. `Run` sends a statement on a connection. */
interface BatchOperation<Call, Result, Run> {
  /** Calls `work` when a connection is free. `alone` is the call, if there is only one. */
  use<T>(work: (run: Run) => Promise<T>, alone: Call | undefined): Promise<T>;
  /** Returns the signal that drops a call before it is sent. */
  signalOf?(call: Call): AbortSignal | undefined;
  one(run: Run, call: Call): Promise<Result>;
  readonly many?:
    | {
        /** Sends calls for distinct keys. A call whose result is `undefined` was skipped, and is then sent alone. */
        send(run: Run, calls: readonly Call[]): Promise<readonly (Result | undefined)[]>;
        /** Whether the statement was rolled back for a reason that may concern only one of its keys. */
        isKeyError?(error: unknown): boolean;
      }
    | undefined;
}

interface Pending<Call, Result> {
  readonly call: Call;
  readonly resolve: (result: Result) => void;
  readonly reject: (error: unknown) => void;
}

type Batch<Call, Result> = Map<string, Pending<Call, Result>>;

/**
 * Sends concurrent calls as one statement, which costs one round trip and one commit.
 *
 * A call is sent at once when no other is in flight. Otherwise it joins a batch, which collects calls until the event
 * loop's turn has ended and a connection is free.
 */
export class Batcher<Call extends { readonly key: string }, Result, Run> {
  #open: Batch<Call, Result> | undefined;
  #inFlight = 0;

  constructor(
    private readonly blocked: BlockedKeys,
    private readonly operation: BatchOperation<Call, Result, Run>,
  ) {}

  run(call: Call): Promise<Result> {
    return new Promise((resolve, reject) => {
      const pending = { call, resolve, reject };
      // A statement cannot change a row twice.
      const isAlone = this.#open === undefined ? this.#inFlight === 0 : this.#open.has(call.key);
      if (isAlone || this.blocked.has(call.key) || this.operation.many === undefined) {
        this.#sendApart([pending]);
        return;
      }
      const batch = (this.#open ??= this.#openBatch());
      batch.set(call.key, pending);
      if (batch.size === MAX_BATCH_SIZE) this.#open = undefined;
    });
  }

  #openBatch(): Batch<Call, Result> {
    const batch: Batch<Call, Result> = new Map();
    atEndOfTurn(() => void this.#send(batch));
    return batch;
  }

  #sendApart(calls: readonly Pending<Call, Result>[]): void {
    const alone = calls.length === 1 ? calls[0]?.call : undefined;
    void this.#send(new Map(calls.map((pending) => [pending.call.key, pending])), alone);
  }

  /** Never rejects. */
  async #send(batch: Batch<Call, Result>, alone?: Call): Promise<void> {
    this.#inFlight += 1;
    try {
      const results = await this.operation.use((run) => this.#execute(run, batch), alone);
      [...batch.values()].forEach((pending, index) => {
        const result = results[index];
        if (result === undefined) this.#sendApart([pending]);
        else pending.resolve(result);
      });
    } catch (error) {
      if (this.#open === batch) this.#open = undefined;
      if (error instanceof BatchDeclined) for (const pending of batch.values()) this.#sendApart([pending]);
      else if (batch.size > 1 && this.operation.many?.isKeyError?.(error)) this.#split([...batch.values()]);
      else for (const { reject } of batch.values()) reject(error);
    } finally {
      this.#inFlight -= 1;
    }
  }

  async #execute(run: Run, batch: Batch<Call, Result>): Promise<readonly (Result | undefined)[]> {
    const { operation } = this;
    if (this.#open === batch) this.#open = undefined;
    const calls: Call[] = [];
    for (const [key, { call, reject }] of batch) {
      if (operation.signalOf?.(call)?.aborted) {
        batch.delete(key);
        reject(new LockStoreError('the call was dropped from its batch, because its caller has gone'));
      } else {
        calls.push(call);
      }
    }
    if (calls.length > 1 && operation.many) return operation.many.send(run, calls);
    const [call] = calls;
    return call === undefined ? [] : [await this.blocked.track(call.key, operation.one(run, call))];
  }

  #split(calls: readonly Pending<Call, Result>[]): void {
    for (const part of chunksOf(calls, Math.ceil(calls.length / SPLIT_PARTS))) this.#sendApart(part);
  }
}

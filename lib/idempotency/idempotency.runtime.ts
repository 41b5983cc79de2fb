import { Logger } from '@nestjs/common';
import { StoreUse, type RecordStore } from '../core/contract/index.js';
import { GracePeriod, type Activity } from '../core/engine/grace-period.js';
import { ownerToken } from '../core/engine/owner-token.js';
import { LockShutdownError } from '../core/errors/index.js';
import { optionError, show } from '../core/options/index.js';
import { RuntimeRef } from '../nest/runtime-ref.js';
import { CallQueue } from './call.queue.js';
import { fingerprintOf } from './fingerprint.js';
import {
  readCallOptions,
  type IdempotencyOptions,
  type IdempotencyOutcome,
  type IdempotencySettings,
} from './idempotency.options.js';
import {
  isBuiltInException,
  isFinalRefusal,
  notReplayable,
  replay,
  toStored,
  unwrap,
  type Execution,
  type StoredOutcome,
} from './outcome.js';
import { RecordCodec } from './record.codec.js';
import { RecordLease } from './record.lease.js';

export interface IdempotentCall {
  readonly key: string;
  readonly options: IdempotencyOptions;
  /** The call site that error messages name: `run()`, or the decorator and its method. */
  readonly place: string;
  readonly execute: () => Promise<Execution>;
}

/** Returns the digest that a repeated call must match. */
export const fingerprintOfCall = ({ options, place }: IdempotentCall): string =>
  options.fingerprint === undefined ? '' : fingerprintOf(options.fingerprint, place);

/** The right to run the callback for a key. It ends with `record()` or `release()`. No method rejects. */
export interface Claim {
  readonly kind: 'claim';
  execute(): Promise<Execution>;
  /** Applies `storeIf`. */
  shouldRecord(outcome: IdempotencyOutcome, byDefault: boolean): boolean;
  /** Resolves to the outcome of another call if that took over the key and was recorded first. */
  record(outcome: StoredOutcome): Promise<StoredOutcome | undefined>;
  release(): Promise<void>;
}

/** The internal provider behind `@Idempotent()` and `IdempotencyService`. */
export class IdempotencyRuntime {
  private readonly logger = new Logger('IdempotencyModule');
  private readonly codec: RecordCodec;
  private readonly stores = new Map<string, StoreUse<RecordStore>>();
  /** The queues of running and waiting calls, by store and key. */
  private readonly queues = new Map<string, CallQueue>();
  private readonly leases = new Set<RecordLease>();
  private gracePeriod: GracePeriod | undefined;
  private isClosed = false;

  constructor(readonly settings: IdempotencySettings) {
    this.codec = new RecordCodec(settings.encryption);
    for (const [name, records] of settings.records) this.stores.set(name, new StoreUse(records));
  }

  /** Runs or replays a call whose outcome is a value. `runRequest()` is the counterpart for HTTP. */
  async run(call: IdempotentCall): Promise<unknown> {
    const { key, options, place } = call;
    const claim = await this.claim(call);
    if (claim.kind !== 'claim') return replay(key, claim, options);

    const execution = await claim.execute();
    const { state, outcome } = execution;
    const isRefusal =
      'error' in outcome && isBuiltInException(outcome.error) && isFinalRefusal(outcome.error.getStatus());
    if (state === 'skipped' || !claim.shouldRecord(outcome, state === 'completed' || isRefusal)) {
      await claim.release();
      return unwrap(execution);
    }
    const winner = await claim.record(await toStored(execution, options, place));
    return winner?.kind === 'result' ? replay(key, winner, options) : unwrap(execution);
  }

  /** Waits until the key has a completed record, or this call may run its callback. */
  async claim(idempotentCall: IdempotentCall, fingerprint?: string): Promise<Claim | StoredOutcome> {
    const { key, options, place, execute } = idempotentCall;
    const { store, lockTtl, inFlight, wait, retain, storeIf } = readCallOptions(this.settings, options, place);
    const records = this.recordsOf(store, place);
    const call = {
      owner: ownerToken(),
      fingerprint: fingerprint ?? fingerprintOfCall(idempotentCall),
      lockTtl,
      wait: inFlight === 'reject' ? 0 : wait,
      signal: options.signal,
    };
    call.signal?.throwIfAborted();
    if (this.isClosed) throw new LockShutdownError(key);

    const turn = await this.queueFor(store, records, key).join(call);
    if (turn.state === 'completed') return this.codec.decode(turn.response as string, key);

    const lease = new RecordLease(this.settings.clock, records, key, call, () => {
      this.leases.delete(lease);
      turn.end();
    });
    this.leases.add(lease);
    return {
      kind: 'claim',
      execute,
      shouldRecord: (outcome, byDefault) => {
        try {
          return storeIf ? storeIf(outcome) : byDefault;
        } catch (error) {
          this.logger.error(`${place}: storeIf failed, so the default applies: ${String(error)}`);
          return byDefault;
        }
      },
      record: async (outcome) => {
        const content = this.encode(outcome, key, place);
        const recorded = await lease.complete(content, retain);
        if (lease.lost)
          this.logger.warn(`${place}: the lease expired, so another call with the same key may have run too.`);
        if (recorded === undefined)
          this.logger.error(`${place}: the record could not be stored, so a repeated call may run again.`);
        return recorded === undefined || recorded === content ? undefined : this.codec.decode(recorded, key);
      },
      release: () => lease.release(),
    };
  }

  /** @throws LockOptionsError if the module has no such store */
  recordsOf(name: string, place: string): RecordStore {
    const records = this.stores.get(name)?.store;
    if (records !== undefined) return records;
    const names = [...this.settings.records.keys()].join(', ');
    throw optionError(place, `there is no record store ${show(name)}. The module has: ${names}`);
  }

  /** Limits every wait to `shutdownTimeout` from now on. Later calls return the same period. */
  beginShutdown(): GracePeriod {
    return (this.gracePeriod ??= new GracePeriod(this.settings.shutdownTimeout, () => [
      ...this.waiters(),
      ...this.leases,
    ]));
  }

  /** Opens the record stores. */
  async open(): Promise<void> {
    const stores = [...this.stores.values()].map(({ store }) => store);
    for (const store of stores) store.onWarning = (warning) => this.logger.warn(warning);
    await Promise.all(stores.map((store) => store.open()));
  }

  /** Refuses waiting and new calls, and closes the record stores. */
  async close(): Promise<void> {
    this.isClosed = true;
    this.gracePeriod?.end();
    for (const waiter of this.waiters()) waiter.interrupt?.();
    for (const lease of this.leases) lease.end();
    await Promise.all([...this.stores.values()].map((use) => use.close()));
  }

  private waiters(): Activity[] {
    return [...this.queues.values()].flatMap((queue) => queue.waiters);
  }

  private queueFor(store: string, records: RecordStore, key: string): CallQueue {
    const id = JSON.stringify([store, key]);
    const onEmpty = (): void => void this.queues.delete(id);
    const queue = this.queues.get(id) ?? new CallQueue(this.settings.clock, records, key, onEmpty);
    this.queues.set(id, queue);
    return queue;
  }

  /** Falls back to a record without an outcome, because the callback must not run again. */
  private encode(outcome: StoredOutcome, key: string, place: string): string {
    if (outcome.kind === 'not-replayable') {
      this.logger.warn(`${place}: repeated calls will fail, because the outcome cannot be replayed: ${outcome.reason}`);
      return this.codec.encode(outcome, key);
    }
    try {
      return this.codec.encode(outcome, key, this.settings.maxSize);
    } catch (error) {
      return this.encode(notReplayable((error as Error).message), key, place);
    }
  }
}

export class IdempotencyRuntimeRef extends RuntimeRef<IdempotencyRuntime> {
  protected readonly module = 'IdempotencyModule';
}

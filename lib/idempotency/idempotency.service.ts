import { Inject, Injectable } from '@nestjs/common';
import type { IdempotencyEventListener, IdempotencyEventName } from '../core/engine/reporting/idempotency-events.js';
import { fingerprintOf } from '../core/fingerprint.js';
import { checkKey } from '../core/keys/index.js';
import { optionsAndBody, readOptions, rules, type RulesFor } from '../core/options/index.js';
import { keepEmitted } from '../nest/decorators/emit-result.js';
import { refuseManualStream } from '../nest/decorators/promised-stream.js';
import { DEFAULT_STORE, readFingerprint, type IdempotencyOptions } from './idempotency-options.js';
import { IdempotencyRuntime } from './records/idempotency-runtime.js';
import { execute } from './records/outcome.js';
import { RecordLookup, type IdempotencyRecord, type IdempotencyRecordOptions } from './records/record-lookup.js';

const RECORD_RULES = {
  operation: rules.optional(rules.text("an operation, such as 'refund:*' or 'POST /orders'", /./s)),
  scope: rules.optional(
    rules.check<string | number>(
      "the ID of a client, or 'global'",
      (value) => (typeof value === 'string' && value !== '') || Number.isFinite(value),
    ),
  ),
  store: rules.withDefault(DEFAULT_STORE, rules.storeName),
} satisfies RulesFor<IdempotencyRecordOptions>;

/** Runs a callback once per key, and replays its result to repeated calls. */
@Injectable()
export class IdempotencyService {
  /** @internal */
  constructor(@Inject(IdempotencyRuntime) private readonly runtime: IdempotencyRuntime) {}

  /**
   * Runs `callback`, or returns the result of an earlier call with the same key. The result must be plain data, unless
   * `serialize` and `deserialize` are set. Keys are separate from those of `@Idempotent()` methods.
   *
   * If the callback throws, or the process crashes before the record is stored, the next call runs it again.
   *
   * @throws IdempotencyConflictError if the first call outlasts `wait`, or `maxWaiters` calls are waiting
   * @throws IdempotencyMismatchError if the key was used with another fingerprint
   * @throws IdempotencyNotReplayableError if the earlier result could not be stored or read
   * @throws LockUnavailableError if the store is unavailable; the callback has not run
   * @throws LockOptionsError in an open transaction, or if `callback` returns a stream or runs its own key again
   */
  run<T>(key: string, callback: () => T | Promise<T>): Promise<T>;
  run<T>(key: string, options: IdempotencyOptions<T> | undefined, callback: () => T | Promise<T>): Promise<T>;
  async run(
    key: string,
    options: IdempotencyOptions | (() => unknown) | undefined,
    callback?: () => unknown,
  ): Promise<unknown> {
    const callSite = 'run()';
    const { given = {}, run } = optionsAndBody<IdempotencyOptions, () => unknown>(options, callback, 'run');
    checkKey(key, callSite);
    const fingerprint = fingerprintOf(readFingerprint(given, callSite), callSite);
    const body = () =>
      this.runtime.watch({ options: given, callSite }, undefined, async () => keepEmitted(await run()));
    const checked = () => execute(body, (result) => refuseManualStream(result, callSite));
    return this.runtime.run({ key, fingerprint, options: given, callSite, execute: checked });
  }

  /**
   * Returns the record of `run()` or of an `@Idempotent()` method, but not of `onceInTransaction()`.
   *
   * @param key such as `refund:7`. Build it with `lockKey` if an ID can contain a colon, and pass a mixed-case ID as it
   * was sent. For `header()`, the header's value, or the JSON array that logs show
   * @throws LockOptionsError if several operations have a record for the key
   * @throws LockUnavailableError if the store is unavailable
   */
  async inspect(key: string, options: IdempotencyRecordOptions = {}): Promise<IdempotencyRecord | undefined> {
    const { found } = await this.find(key, options, 'inspect()');
    return found?.record;
  }

  /**
   * Deletes the record that {@link inspect} finds, so that the next call runs again. Returns whether there was one.
   * @throws IdempotencyConflictError if the call is still running; its record is kept
   * @throws LockUnavailableError if the store is unavailable; the record may have been deleted
   */
  async forget(key: string, options: IdempotencyRecordOptions = {}): Promise<boolean> {
    const { lookup, found } = await this.find(key, options, 'forget()');
    return found !== undefined && lookup.forget(found);
  }

  /**
   * Subscribes to an event of `run()` and of all `@Idempotent()` methods, and returns a function that unsubscribes. An
   * error of the listener is logged, and does not affect the call.
   * @experimental It can change in any release.
   */
  on<E extends IdempotencyEventName>(event: E, listener: IdempotencyEventListener<E>): () => void {
    return this.runtime.events.on(event, listener);
  }

  private async find(key: string, options: IdempotencyRecordOptions, callSite: string) {
    const { store, ...selection } = readOptions(
      { callSite, example: "{ operation: 'refund:*' }" },
      RECORD_RULES,
      options,
    );
    const lookup = new RecordLookup(this.runtime, this.runtime.backendOf(store, callSite), callSite);
    return { lookup, found: await lookup.find(key, selection) };
  }
}

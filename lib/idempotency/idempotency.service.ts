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
   * Runs `callback`, or returns the recorded result of an earlier call with the same key. Concurrent calls wait for the
   * first one. The result must be plain data, unless `serialize` and `deserialize` are set. Keys are separate from
   * those of `@Idempotent()` methods. If the callback throws, nothing is recorded, and the next call runs it again.
   *
   * If the process crashes between the effect and the record, the next call runs the callback again. Pass the key to
   * external services too, or use `onceInTransaction()` for effects in your database.
   *
   * A call that the callback makes with the same key, as in a recursive retry, fails with `LockOptionsError`. Retry in
   * a loop instead.
   *
   * @throws IdempotencyConflictError if the first call does not end within `wait`, or `maxWaiters` calls are waiting
   * @throws IdempotencyMismatchError if the key was used with another fingerprint
   * @throws IdempotencyNotReplayableError if the callback has completed before, but its result could not be stored
   * @throws LockUnavailableError if the record store is unavailable; the callback has not run
   * @throws LockOptionsError if `callback` returns an Observable or an async generator, as for
   *   `LockService.withLock()`. The callback has run by then, so repeated calls fail until `forget()` is called
   * @throws LockOptionsError in an open transaction, unless `ignoreTransaction` is set. Use `onceInTransaction()` there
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
   * Returns the record of `run()` or of an `@Idempotent()` method, or `undefined` if the key has none.
   *
   * Without `operation`, it tries `run()`, the operations of this application, and every template whose placeholders
   * stand between the key's colons. It does not see the records of `onceInTransaction()`.
   *
   * Build the key with `lockKey` if an ID can contain a colon. An ID in upper and in lower case, and a header with and
   * without quotes, find the same record. Pass an ID in mixed case as it was sent.
   *
   * @param key the key of the call, such as `refund:7`. For a `header()` key, either the value of the header, with
   *   `operation` and `scope`, or the JSON array that logs and events show
   * @throws LockOptionsError if several operations have a record for the key, or the store cannot read records
   * @throws LockUnavailableError if the record store is unavailable
   */
  async inspect(key: string, options: IdempotencyRecordOptions = {}): Promise<IdempotencyRecord | undefined> {
    const { found } = await this.find(key, options, 'inspect()');
    return found?.record;
  }

  /**
   * Deletes the completed record that {@link inspect} would return, so that the next call with its key runs again.
   *
   * @returns whether there was a record
   * @throws IdempotencyConflictError if the call is still running. Its record is kept
   * @throws LockOptionsError if several operations have a record for the key, or the store cannot delete records
   * @throws LockUnavailableError if the record store is unavailable; the record may have been deleted
   */
  async forget(key: string, options: IdempotencyRecordOptions = {}): Promise<boolean> {
    const { lookup, found } = await this.find(key, options, 'forget()');
    return found !== undefined && lookup.forget(found);
  }

  /**
   * Subscribes to an event of `run()` and of all `@Idempotent()` methods in this application. An error thrown by the
   * listener is logged, and does not affect the call.
   *
   * @returns a function that unsubscribes
   * @throws LockOptionsError if the event is unknown, or `listener` is not a function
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

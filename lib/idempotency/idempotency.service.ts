import { Inject, Injectable } from '@nestjs/common';
import type { IdempotencyEventListener, IdempotencyEventName } from '../core/engine/reporting/idempotency-events.js';
import { checkKey } from '../core/keys/index.js';
import { optionsAndBody } from '../core/options/index.js';
import { refuseManualStream } from '../nest/decorators/promised-stream.js';
import { fingerprintOf } from '../core/fingerprint.js';
import { readFingerprint, type IdempotencyOptions } from './idempotency-options.js';
import { IdempotencyRuntime } from './idempotency-runtime.js';
import { checkResult, execute, type Execution } from './outcome.js';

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
    const checked = async (): Promise<Execution> =>
      checkResult(await execute(run), (result) => refuseManualStream(result, callSite));
    return this.runtime.run({ key, fingerprint, options: given, callSite, execute: checked });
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
}

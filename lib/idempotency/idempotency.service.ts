import { HttpException, Inject, Injectable, Logger } from '@nestjs/common';
import type { RecordStore } from '../core/contract/index.js';
import { ownerToken } from '../core/engine/owner-token.js';
import { isLockError } from '../core/errors/index.js';
import { checkKey } from '../core/keys/index.js';
import { optionError, optionsAndBody, show } from '../core/options/index.js';
import { CallQueues } from './call.queues.js';
import { fingerprintOf } from './fingerprint.js';
import {
  readCallOptions,
  type CallSettings,
  type IdempotencyOptions,
  type IdempotencyOutcome,
  type IdempotencySettings,
} from './idempotency.options.js';
import { LeaseKeeper } from './lease.keeper.js';
import { serialized } from './serialized.js';
import { errorFrom, storedError, type StoredError } from './stored.error.js';
import { StoredValues } from './stored.value.js';

/** What a transport adds to a stored result, and gets back with it. */
export interface Transport {
  capture(): unknown;
  replay(captured: unknown): void;
}

/** A record's response. It is JSON. */
interface Stored {
  readonly kind: 'result' | 'error' | 'too-large';
  readonly value: string;
}

/** Where a call comes from. */
interface Origin {
  /** For messages: `run()`, or the decorator and its method. */
  readonly place: string;
  readonly transport?: Transport | undefined;
  /** Whether the body has run before, and only its result is to be stored. */
  readonly again?: boolean;
}

interface Run<T> extends Origin {
  readonly records: RecordStore;
  readonly key: string;
  readonly owner: string;
  readonly given: IdempotencyOptions;
  readonly settings: CallSettings;
  readonly body: () => T | Promise<T>;
  /** Lets the next call with the key have its turn. */
  readonly over: () => void;
}

export const IDEMPOTENCY_SETTINGS = Symbol('nestjs-distributed-lock:idempotency');

/** Runs a body once for each key, and gives its result to all further calls. */
@Injectable()
export class IdempotencyService {
  private readonly logger = new Logger('IdempotencyModule');
  private readonly values: StoredValues;
  private readonly queues: CallQueues;

  /** @internal */
  constructor(@Inject(IDEMPOTENCY_SETTINGS) private readonly settings: IdempotencySettings) {
    this.values = new StoredValues(settings.encryption);
    this.queues = new CallQueues(settings.clock);
  }

  /**
   * Runs `body`, unless a call with the same key has run it before: then its result comes from the record. Calls that come while the first
   * one runs wait for its result. If it gives none, the next of them runs: those of one process in the order in which they came.
   *
   * The result is stored after the body has ended. If the process dies in between, the next call runs the body again: give the key to the outside
   * service too, or use `onceInTransaction()` for what happens in your database.
   *
   * @throws what the body throws; IdempotencyConflictError when the first call did not end within `wait`; IdempotencyMismatchError when the key was
   *   used with another fingerprint; LockUnavailableError when the store of records did not answer: the body has not run
   */
  run<T>(key: string, body: () => T | Promise<T>): Promise<T>;
  run<T>(key: string, options: IdempotencyOptions, body: () => T | Promise<T>): Promise<T>;
  async run<T>(
    key: string,
    options: IdempotencyOptions | (() => T | Promise<T>),
    body?: () => T | Promise<T>,
  ): Promise<T> {
    const { given = {}, run } = optionsAndBody<IdempotencyOptions, () => T | Promise<T>>(options, body, 'run');
    return this.runFor(checkKey(key, 'run()'), given, run);
  }

  /** @internal */
  async runFor<T>(
    key: string,
    given: IdempotencyOptions,
    body: () => T | Promise<T>,
    origin: Origin = { place: 'run()' },
  ): Promise<T> {
    const { place, transport, again = false } = origin;
    const settings = readCallOptions(this.settings, given, place);
    const records = this.recordsOf(settings.store);
    const owner = ownerToken();
    const { signal } = given;
    signal?.throwIfAborted();
    const call = {
      owner,
      fingerprint: given.fingerprint === undefined ? '' : fingerprintOf(given.fingerprint),
      lockTtl: settings.lockTtl,
      wait: settings.inFlight === 'reject' ? 0 : settings.wait,
      signal,
    };
    const turn = await this.queues.join(records, key, call, again);
    if (turn.state === 'completed') return this.replay(key, turn.response as Stored, transport) as T;
    const run = { place, transport, again, records, key, owner, given, settings, body, over: turn.end };
    try {
      return await this.execute(run);
    } finally {
      turn.end();
    }
  }

  /** @internal */
  drain(timeout: number): Promise<void> {
    return this.queues.drain(timeout);
  }

  /** @internal */
  get replayHeaders(): readonly string[] {
    return this.settings.replayHeaders;
  }

  private recordsOf(name: string): RecordStore {
    const records = this.settings.records.get(name);
    if (records !== undefined) return records;
    const names = [...this.settings.records.keys()].join(', ');
    throw optionError('run()', `there is no store of records ${show(name)}. There are: ${names}`);
  }

  private async execute<T>(run: Run<T>): Promise<T> {
    const { records, key, owner, settings, body } = run;
    const keeper = new LeaseKeeper(this.settings.clock, records, key, owner, settings.lockTtl);
    let result: T;
    let ended: boolean;
    try {
      result = await this.queues.run(body);
      ended = await this.end(run, { result });
    } catch (error) {
      await this.end(run, { error });
      throw error;
    } finally {
      keeper.stop();
    }
    return ended ? result : this.agreed(run, result);
  }

  /**
   * The process stood still for longer than its lease, or the store did not say whether it has the result. All callers are to get the same: the
   * result of the call that has run since, or else this one.
   */
  private async agreed<T>({ key, given, transport, place, again, over }: Run<T>, result: T): Promise<T> {
    if (again) {
      this.logger.error(`${place}: the result could not be stored: a repeated call may run again.`);
      return result;
    }
    this.logger.warn(`${place}: the lease was lost during a run: another call with the same key may have run as well.`);
    try {
      const agreed = this.runFor(key, { ...given, signal: undefined }, () => result, { transport, place, again: true });
      over();
      return await agreed;
    } catch (error) {
      if (!isLockError(error)) throw error;
      // Not the error itself, which names the key.
      this.logger.error(`${place}: the result could not be stored (${error.code}): a repeated call may run again.`);
      return result;
    }
  }

  /** Stores what the body has made, or frees the key. Never rejects. @returns `false` when the lease had been lost */
  private async end(run: Run<unknown>, outcome: IdempotencyOutcome): Promise<boolean> {
    const { records, key, owner, settings } = run;
    try {
      const stored = this.isFinal(run, outcome) ? await this.encode(run, outcome) : undefined;
      if (stored) return await records.complete(key, owner, stored, settings.retain);
      await records.release(key, owner);
      return true;
    } catch {
      return false;
    }
  }

  private isFinal({ settings, place }: Run<unknown>, outcome: IdempotencyOutcome): boolean {
    try {
      if (settings.storeIf) return settings.storeIf(outcome);
    } catch (error) {
      this.logger.error(`${place}: storeIf failed, so the default decides: ${String(error)}`);
    }
    return isFinal(outcome);
  }

  /** `undefined`: it cannot be stored. */
  private async encode(
    { key, transport, place }: Run<unknown>,
    outcome: IdempotencyOutcome,
  ): Promise<Stored | undefined> {
    const kind = hasFailed(outcome) ? 'error' : 'result';
    let text: string;
    try {
      const value = kind === 'result' ? await serialized(outcome.result) : storedError(outcome.error);
      text = this.values.encode({ value, captured: transport?.capture() }, key);
    } catch (cause) {
      this.logger.warn(
        `${place}: the result cannot be stored, so a repeated call runs again: ${(cause as Error).message}`,
      );
      return undefined;
    }
    if (text.length <= this.settings.maxSize) return { kind, value: text };
    this.logger.error(
      `${place}: a result of ${text.length} bytes is too large to be stored (maxSize: ${this.settings.maxSize}), so repeated calls fail.`,
    );
    return { kind: 'too-large', value: '' };
  }

  private replay(key: string, { kind, value }: Stored, transport: Transport | undefined): unknown {
    if (kind === 'too-large') {
      throw new HttpException('It was done before, but its result was too large to be stored', 500);
    }
    const { value: decoded, captured } = this.values.decode(value, key) as { value: unknown; captured: unknown };
    transport?.replay(captured);
    if (kind === 'result') return decoded;
    throw errorFrom(decoded as StoredError);
  }
}

/** Not signed in, timed out, locked, too early, too many requests: the same call may succeed later. */
const PASSING = [401, 408, 423, 425, 429];

/** Also where it has failed with `undefined`. */
const hasFailed = (outcome: IdempotencyOutcome): boolean => 'error' in outcome;

/** Results, and errors that a repeated call would get again. */
function isFinal(outcome: IdempotencyOutcome): boolean {
  if (!hasFailed(outcome)) return true;
  const { error } = outcome;
  const status = error instanceof HttpException ? error.getStatus() : 500;
  return status >= 400 && status < 500 && !PASSING.includes(status);
}

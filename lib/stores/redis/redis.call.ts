import { systemClock } from '../../core/contract/index.js';
import type { LockStoreError } from '../../core/errors/index.js';
import type { RedisDriver, RedisNode } from '../redis-client/redis.driver.js';
import { isNoScript, isReadOnly } from '../redis-client/redis.errors.js';
import { parseReply } from '../redis-client/redis.replies.js';
import type { RedisScript } from '../redis-client/redis.script.js';
import { BoundedCall } from '../shared/bounded.js';
import { setDeadline } from '../shared/deadline.js';

/** A call that was sent within this time keeps its original deadline. */
const NEGLIGIBLE_DELAY_MS = 10;

/** A call that may be held back for batching before it is sent. */
export interface Delayed {
  onSent(now: number): void;
}

export interface ScriptNode extends Pick<RedisNode, 'eval'>, Pick<RedisDriver, 'replacement'> {
  evalsha(
    sha: string,
    keys: readonly string[],
    args: readonly string[],
    atOnce: boolean,
    call: Delayed,
  ): Promise<unknown>;
}

/** Converts a script's reply to the caller's result. Unlike `then()`, it allocates no extra promise per lock. */
export interface ReplyHandler<T, R> {
  /** @param start when the request was sent, on the monotonic clock */
  onReply(reply: T, start: number): R | Promise<R>;
  /** Whether replicas must confirm this reply when `waitReplicas` is set. */
  confirms?(reply: T): boolean;
  /** Aborts a wait for the connection. It is read only when needed, because creating a signal is expensive. */
  readonly signal?: AbortSignal;
}

/** A handler that returns the reply unchanged. */
export const RAW_REPLY = { onReply: <T>(reply: T): T => reply };

/** The part of the connection that a {@link ScriptCall} uses. */
export interface CallConnection {
  readonly address: string;
  readonly driver: Pick<RedisDriver, 'reportError'>;
  /** The number of calls that await a reply. */
  inFlight: number;
  late(pending: Promise<unknown>, key?: string): LockStoreError;
  failure(error: unknown, script: RedisScript, key?: string): LockStoreError;
}

/** One script call with a timeout, including its retry after NOSCRIPT or READONLY. */
export class ScriptCall<T, R> extends BoundedCall<unknown, R> implements Delayed {
  readonly #start = systemClock.now();
  #isLate = false;
  /** The error of a replica that has refused the call. */
  #refusal: unknown;

  constructor(
    private readonly connection: CallConnection,
    private readonly node: ScriptNode,
    private readonly script: RedisScript<T>,
    private readonly keys: readonly string[],
    private readonly args: readonly string[],
    private readonly handler: ReplyHandler<T, R>,
  ) {
    super();
  }

  /** Restarts the timeout if the call was held back, so that a blocked event loop does not use up the server's time. */
  onSent(now: number): void {
    if (now - this.#start > NEGLIGIBLE_DELAY_MS) setDeadline(this, this.dueAt - this.#start);
  }

  protected send(): Promise<unknown> {
    this.connection.inFlight += 1;
    return this.node.evalsha(this.script.sha, this.keys, this.args, false, this);
  }

  protected retry(error: unknown): Promise<unknown> | undefined {
    if (isReadOnly(error)) return this.#repeatOnPrimary(error);
    if (!isNoScript(error)) return undefined;
    return this.#eval().catch((next: unknown) =>
      isReadOnly(next) ? this.#repeatOnPrimary(next) : Promise.reject(next),
    );
  }

  /** Repeats the call on the new primary. This is safe, because a replica refuses a script's first write. */
  async #repeatOnPrimary(error: unknown): Promise<unknown> {
    this.#refusal = error;
    this.connection.driver.reportError?.(error, this.#start);
    const isReplaced = await this.node.replacement?.();
    // A call that timed out or was aborted must not be repeated: its key may already have been cleaned up.
    if (!isReplaced || this.#isLate || this.handler.signal?.aborted) throw error;
    return this.#eval();
  }

  #eval(): Promise<unknown> {
    return this.node.eval(this.script.source, this.keys, this.args);
  }

  // Every call ends in exactly one of the next three methods, so each of them decrements `inFlight`.

  protected read(reply: unknown): R | Promise<R> {
    const { connection, script, keys } = this;
    connection.inFlight -= 1;
    return this.handler.onReply(parseReply(connection, script, reply, keys.length), this.#start);
  }

  protected late(pending: Promise<unknown>): LockStoreError {
    this.#isLate = true;
    this.connection.inFlight -= 1;
    const timeout = this.connection.late(pending, this.keys[0]);
    return this.#refusal === undefined ? timeout : this.connection.failure(this.#refusal, this.script);
  }

  protected failure(error: unknown): LockStoreError {
    this.connection.inFlight -= 1;
    this.connection.driver.reportError?.(error, this.#start);
    return this.connection.failure(error, this.script, this.keys[0]);
  }
}

import { systemClock } from '../../core/contract/index.js';
import type { LockUnavailableError } from '../../core/errors/index.js';
import type { RedisDriver, RedisNode } from '../redis-client/redis.driver.js';
import { isNoScript, isReadOnly } from '../redis-client/redis.errors.js';
import { understood } from '../redis-client/redis.replies.js';
import type { RedisScript } from '../redis-client/redis.script.js';
import { BoundedCall } from '../shared/bounded.js';
import { setDeadline } from '../shared/deadline.js';

/** ms. A shorter delay is not worth a new deadline. */
const SHORT_DELAY = 10;

/** A call that may wait in this process before it is sent. */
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

/** Turns the reply of a script into the caller's result. A `then()` would do the same, with one more promise for each lock. */
export interface ReplyHandler<T, R> {
  /** @param start when the request was sent, on the monotonic clock */
  onReply(reply: T, start: number): R | Promise<R>;
  /** Whether replicas have to confirm what a reply reports, where they are asked at all. */
  confirms?(reply: T): boolean;
  /** Ends a wait for a connection. It is read only then. */
  readonly signal?: AbortSignal;
}

/** For a caller who needs the reply alone. */
export const AS_IT_IS = { onReply: <T>(reply: T): T => reply };

/** What a call needs of its connection. */
export interface CallConnection {
  readonly address: string;
  readonly driver: Pick<RedisDriver, 'reportError'>;
  /** How many calls wait for their replies. */
  inFlight: number;
  late(pending: Promise<unknown>, key?: string): LockUnavailableError;
  failure(error: unknown, script: RedisScript, key?: string): LockUnavailableError;
}

/** A script that is sent, and what its reply or its failure means. */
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

  /** The server gets its whole time, also when this process was blocked before it sent the call. */
  onSent(now: number): void {
    if (now - this.#start > SHORT_DELAY) setDeadline(this, this.dueAt - this.#start);
  }

  protected send(): Promise<unknown> {
    this.connection.inFlight += 1;
    return this.node.evalsha(this.script.sha, this.keys, this.args, false, this);
  }

  protected second(error: unknown): Promise<unknown> | undefined {
    if (isReadOnly(error)) return this.#repeatOnPrimary(error);
    if (!isNoScript(error)) return undefined;
    return this.#eval().catch((next: unknown) =>
      isReadOnly(next) ? this.#repeatOnPrimary(next) : Promise.reject(next),
    );
  }

  /** A replica refuses the first write of a script, so nothing has happened yet. */
  async #repeatOnPrimary(error: unknown): Promise<unknown> {
    this.#refusal = error;
    this.connection.driver.reportError?.(error, this.#start);
    const isReplaced = await this.node.replacement?.();
    // The key of a call that was given up may have been released already.
    if (!isReplaced || this.#isLate || this.handler.signal?.aborted) throw error;
    return this.#eval();
  }

  #eval(): Promise<unknown> {
    return this.node.eval(this.script.source, this.keys, this.args);
  }

  // Each call ends with exactly one of the next three.

  protected read(reply: unknown): R | Promise<R> {
    const { connection, script, keys } = this;
    connection.inFlight -= 1;
    return this.handler.onReply(understood(connection, script, reply, keys.length), this.#start);
  }

  protected late(pending: Promise<unknown>): LockUnavailableError {
    this.#isLate = true;
    this.connection.inFlight -= 1;
    const timeout = this.connection.late(pending, this.keys[0]);
    return this.#refusal === undefined ? timeout : this.connection.failure(this.#refusal, this.script);
  }

  protected failure(error: unknown): LockUnavailableError {
    this.connection.inFlight -= 1;
    this.connection.driver.reportError?.(error, this.#start);
    return this.connection.failure(error, this.script, this.keys[0]);
  }
}

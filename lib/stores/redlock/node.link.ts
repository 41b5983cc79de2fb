import { systemClock, type Timer } from '../../core/contract/index.js';
import { LockUnavailableError } from '../../core/errors/index.js';
import { attempt } from '../../utils/attempt.js';
import type { RedisDriver } from '../redis-client/redis.driver.js';
import { isNoScript, toLockError } from '../redis-client/redis.errors.js';
import { Readiness, type ReadinessWait } from '../redis-client/redis.readiness.js';
import { parseReply } from '../redis-client/redis.replies.js';
import type { RedisScript } from '../redis-client/redis.script.js';
import { bounded } from '../shared/bounded.js';
import { identityScript } from './redlock.scripts.js';

/** Why a node gave no answer. */
export class NodeFailure extends Error {
  constructor(
    /** One of our own errors. */
    override readonly cause: Error,
    /** Whether the request may have been carried out all the same. */
    readonly sent: boolean,
  ) {
    super(cause.message);
    this.name = 'NodeFailure';
  }

  /** Whether trying again cannot help until somebody changes the configuration. */
  get permanent(): boolean {
    return (this.cause as { retryable?: boolean }).retryable === false;
  }
}

export interface NodeRequest<T = unknown> {
  readonly script: RedisScript<T>;
  readonly keys: readonly string[];
  readonly args: readonly string[];
  /** ms, waiting for the connection included. */
  readonly timeout: number;
  /** Whether anybody still wants it by the time that it can be sent. Default: yes. */
  readonly wanted?: () => boolean;
}

const FIRST_PROBE = 100;
const LONGEST_PAUSE = 2_000;

const always = () => true;
const ignore = () => undefined;

/**
 * One node's connection: requests that are bounded in time, sent in the order in which they were asked for.
 *
 * A node that did not answer in time counts as silent. Until it answers again, however late, it is sent a probe now and then and
 * nothing else, so that nothing piles up for it and waits for it.
 */
export class NodeLink {
  readonly #readiness: Readiness;
  #closed: NodeFailure | undefined;
  /** Ends the silence, while there is one. */
  #endSilence: (() => void) | undefined;
  #probe: Timer | undefined;

  constructor(
    private readonly driver: RedisDriver,
    /** It answers again. */
    private readonly onBack: () => void,
  ) {
    this.#readiness = new Readiness(driver);
  }

  get address(): string {
    return this.driver.address;
  }

  /** Whether a request would be sent now and, as far as is known, answered. */
  get up(): boolean {
    return this.driver.ready && !this.#endSilence && !this.#closed;
  }

  /** Why nothing can be sent now, or `undefined`. */
  get trouble(): LockUnavailableError | undefined {
    return this.#readiness.unavailability;
  }

  /** Waits until the client is connected. */
  async connect(wait: ReadinessWait): Promise<void> {
    await this.#readiness.wait(wait).catch((error: unknown) => {
      throw this.#unsent(error);
    });
  }

  async run<T>(request: NodeRequest<T>): Promise<T> {
    if (this.#closed) throw this.#closed;
    if (this.#endSilence) throw this.#unsent(this.error('is silent'));
    const { timeout, wanted = always } = request;
    if (this.driver.ready) return this.#send(request, timeout, wanted);
    const start = systemClock.now();
    await this.connect({ timeout });
    if (!wanted()) throw this.#unsent(this.error('was not needed any more'));
    return this.#send(request, Math.max(1, timeout - (systemClock.now() - start)), wanted);
  }

  close(reason: Error): void {
    this.#closed ??= new NodeFailure(reason, false);
    this.#endSilence?.();
    this.#readiness.close(reason);
  }

  error(problem: string): LockUnavailableError {
    return new LockUnavailableError(`redis at ${this.address} ${problem}`);
  }

  #send<T>({ script, keys, args, timeout: bound }: NodeRequest<T>, timeout: number, wanted: () => boolean): Promise<T> {
    const { driver } = this;
    const start = systemClock.now();
    const failure = (error: unknown): NodeFailure => {
      driver.reportError?.(error, start);
      return new NodeFailure(toLockError(error, this.address, { script }), true);
    };
    return bounded(() => driver.evalsha(script.sha, keys, args), {
      timeout,
      retry: (error) => (isNoScript(error) && wanted() ? driver.eval(script.source, keys, args) : undefined),
      read: (reply) => {
        this.#endSilence?.();
        try {
          return parseReply(this, script, reply, keys.length);
        } catch (error) {
          throw failure(error);
        }
      },
      late: (pending) => {
        this.#fallSilent();
        driver.reportTimeout?.();
        this.#watch(pending);
        return failure(this.error(`did not answer within ${Math.round(bound)} ms`));
      },
      failure,
    });
  }

  #fallSilent(): void {
    if (this.#endSilence || this.#closed) return;
    const unlisten = this.driver.listen({ ready: () => this.#endSilence?.(), ended: ignore, failed: ignore });
    this.#endSilence = () => {
      this.#endSilence = undefined;
      this.#probe?.cancel();
      unlisten();
      if (!this.#closed) this.onBack();
    };
    this.#probeAfter(FIRST_PROBE);
  }

  /** A late answer need not come: the client may have given the request up as well. */
  #probeAfter(pause: number): void {
    this.#probe = systemClock.after(pause, () => {
      this.#probeAfter(Math.min(pause * 2, LONGEST_PAUSE));
      if (!this.driver.ready) {
        this.driver.start();
        return;
      }
      this.#watch(attempt(() => this.driver.evalsha(identityScript.sha, [], [])));
      this.driver.reportTimeout?.();
    });
  }

  /** Any answer of the server, however late, ends the silence; a client's own errors do not. */
  #watch(call: Promise<unknown>): void {
    call.then(
      () => this.#endSilence?.(),
      (error: unknown) => {
        if (isNoScript(error)) this.#endSilence?.();
      },
    );
  }

  #unsent(error: unknown): NodeFailure {
    return new NodeFailure(toLockError(error, this.address), false);
  }
}

import { systemClock, type Timer } from '../../core/contract/index.js';
import { LockStoreError } from '../../core/errors/index.js';
import { attempt } from '../../utils/attempt.js';
import type { RedisDriver } from '../redis-client/redis.driver.js';
import { isNoScript, toLockError } from '../redis-client/redis.errors.js';
import { Readiness, type ReadinessWait } from '../redis-client/redis.readiness.js';
import { parseReply } from '../redis-client/redis.replies.js';
import type { RedisScript } from '../redis-client/redis.script.js';
import { bounded } from '../shared/bounded.js';
import { identityScript } from './redlock.scripts.js';

/** The reason why a request to one node has no usable reply. */
export class NodeFailure extends Error {
  constructor(
    /** The failure, converted to a lock error. */
    override readonly cause: Error,
    /** Whether the request was sent, so that the node may have executed it. */
    readonly sent: boolean,
  ) {
    super(cause.message);
    this.name = 'NodeFailure';
  }

  /** Whether a retry cannot succeed until the configuration changes. */
  get permanent(): boolean {
    return (this.cause as { retryable?: boolean }).retryable === false;
  }
}

export interface NodeRequest<T = unknown> {
  readonly script: RedisScript<T>;
  readonly keys: readonly string[];
  readonly args: readonly string[];
  /** The timeout in ms, including the wait for the connection. */
  readonly timeout: number;
  /** Returns whether the request is still needed once it can be sent. By default, it always is. */
  readonly wanted?: () => boolean;
}

const INITIAL_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 2_000;

const always = () => true;
const ignore = () => undefined;

/**
 * The connection to one node. It sends requests in order, each with a timeout.
 *
 * After a timeout, the node counts as silent until any reply arrives. Meanwhile it only receives periodic probes and other requests fail
 * at once, so that they neither accumulate in the client nor delay their callers.
 */
export class NodeLink {
  readonly #readiness: Readiness;
  #closed: NodeFailure | undefined;
  /** Marks the node as responsive again. Set only while the node is silent. */
  #endSilence: (() => void) | undefined;
  #probe: Timer | undefined;

  constructor(
    private readonly driver: RedisDriver,
    /** Called when a silent node replies again. */
    private readonly onRecovered: () => void,
  ) {
    this.#readiness = new Readiness(driver);
  }

  get address(): string {
    return this.driver.address;
  }

  /** Whether the node is connected and not silent. */
  get up(): boolean {
    return this.driver.ready && !this.#endSilence && !this.#closed;
  }

  /** The reason why the client cannot send requests, or `undefined` if it can. */
  get unavailability(): LockStoreError | undefined {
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
    if (this.#endSilence) throw this.#unsent(this.error('has not replied since a request timed out'));
    const { timeout, wanted = always } = request;
    if (this.driver.ready) return this.#send(request, timeout, wanted);
    const start = systemClock.now();
    await this.connect({ timeout });
    if (!wanted()) throw this.#unsent(this.error('connected after the other nodes had decided the request'));
    return this.#send(request, Math.max(1, timeout - (systemClock.now() - start)), wanted);
  }

  close(reason: Error): void {
    this.#closed ??= new NodeFailure(reason, false);
    this.#endSilence?.();
    this.#readiness.close(reason);
  }

  error(problem: string): LockStoreError {
    return new LockStoreError(`redis at ${this.address} ${problem}`);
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
        return failure(this.error(`did not reply within ${Math.round(bound)} ms`));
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
      if (!this.#closed) this.onRecovered();
    };
    this.#probeAfter(INITIAL_BACKOFF_MS);
  }

  /** Probes a silent node with backoff. Waiting for the late reply is not enough, because the client may have dropped the request. */
  #probeAfter(delay: number): void {
    this.#probe = systemClock.after(delay, () => {
      this.#probeAfter(Math.min(delay * 2, MAX_BACKOFF_MS));
      if (!this.driver.ready) {
        this.driver.start();
        return;
      }
      this.#watch(attempt(() => this.driver.evalsha(identityScript.sha, [], [])));
      this.driver.reportTimeout?.();
    });
  }

  /** Marks the node as responsive when the server replies to `call`. An error raised by the client does not count. */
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

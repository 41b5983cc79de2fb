import { systemClock } from '../../../core/contract/index.js';
import { section } from '../../../utils/pages.js';
import type { CallOptions, RedisConnection, TimedReply } from '../client/redis-connection.js';
import { isReplica, sanitized } from '../client/redis-errors.js';
import type { RedisScript } from '../client/redis-script.js';
import { slotsScript } from '../client/server-checks.js';
import type { WatchedNode } from '../client/watched-node.js';
import type { RedisSettings } from './redis-options.js';
import { ReplicaWaits, SERVER_TICK_MS, type Policy, type Reporting } from './replica-waits.js';

/** Long enough for a replica on another continent. */
const WAIT_MS = 500;
/** A reply can be held up by the WAIT ahead of its script, and then by its own. */
const MAX_DELAY_MS = 2 * (WAIT_MS + SERVER_TICK_MS);
/** A shorter lease could expire during a WAIT. */
const MIN_TTL_MS = 2 * WAIT_MS;

/** The call of a script whose writes a failover must not lose. */
export interface Write<T> {
  readonly script: RedisScript<T>;
  readonly keys: readonly string[];
  /** Read only when the call is sent, so that a getter can defer encoding a large record. */
  readonly args: readonly string[];
  /** The lease that is written, in ms. */
  readonly ttl: number;
  readonly hasWritten: (reply: T) => boolean;
  /** Set if a retry would find its own write, and report a failure. */
  readonly noRetry?: boolean;
  /** Throttles the script, but not the wait for the replicas. */
  readonly inTurn?: <R>(request: () => Promise<R>) => Promise<R>;
}

/** Runs writes, and follows them with WAIT as the option `waitReplicas` says. */
export class Replicas {
  readonly #policy: Policy;
  readonly #waits = new WeakMap<WatchedNode, ReplicaWaits>();
  /** Whether the default policy applies, and has passed {@link open}. */
  #isOn = false;
  #hasWarned = false;
  #lastWaitAt = -Infinity;

  constructor(
    private readonly connection: RedisConnection,
    private readonly option: RedisSettings['waitReplicas'],
    private readonly reporting: Reporting,
  ) {
    this.#policy = option ? { ...option, isRequired: true } : { count: 1, timeout: WAIT_MS, isRequired: false };
  }

  get replyDelay(): number {
    return this.#isOn && systemClock.now() - this.#lastWaitAt < MAX_DELAY_MS ? MAX_DELAY_MS : 0;
  }

  /** Tests WAIT for the default policy, so that the first call meets neither a refusal nor a stalled replica. */
  async open(key: string): Promise<void> {
    if (this.option !== undefined) return;
    const { connection } = this;
    const tryOnce = async (): Promise<void> => {
      await connection.ready(key);
      const waits = this.#waitsOf(key);
      await waits.node.refresh(key);
      // Without INFO, only WAIT shows whether there is a replica.
      if (waits.hasReplica || waits.areReplicasUnknown) await this.#confirm(waits, key);
    };
    try {
      await tryOnce().catch(tryOnce);
      this.#isOn = true;
    } catch (error) {
      if (isReplica(error)) throw error;
      // Some proxies refuse a command by closing the connection. A server that is down fails this request too.
      await connection.run(slotsScript, [key], []);
      this.#warnOfRefusal(error);
    }
  }

  async run<T>(write: Write<T>, options?: CallOptions): Promise<TimedReply<T>> {
    const { connection } = this;
    const { isRequired } = this.#policy;
    const { script, keys, ttl, hasWritten, inTurn } = write;
    const [key = ''] = keys;
    const mayWait = this.#isOn && ttl >= MIN_TTL_MS;
    const counted = mayWait ? this.#waitsOf(key).probeWithoutInfo(key) : undefined;
    if (counted) await counted;

    let writer: Promise<string> | undefined;
    // A redirection would move the script off the identified connection.
    const sendToNode = async (): Promise<TimedReply<T>> => {
      await connection.ready(key, options);
      const node = await connection.request(() => connection.driver.node(key), key);
      writer = connection.request(() => connection.identify(node), key);
      writer.catch(() => undefined);
      return connection.run(script, keys, write.args, { ...options, node });
    };
    const send = isRequired ? sendToNode : () => connection.run(script, keys, write.args, options);
    const result = await (inTurn ? inTurn(send) : send());
    if (!(isRequired || mayWait) || !hasWritten(result.reply)) return result;

    const waits = this.#waitsOf(key);
    try {
      if (isRequired || waits.suits(ttl)) await this.#confirm(waits, key, writer);
      return result;
    } catch (error) {
      if (!isReplica(error)) throw error;
      waits.node.expire();
      if (write.noRetry) throw error;
      // The primary was demoted after the script, so the retry goes to its successor.
      return this.run({ ...write, noRetry: true }, options);
    }
  }

  async #confirm(waits: ReplicaWaits, key: string, writer?: Promise<string>): Promise<void> {
    this.#lastWaitAt = systemClock.now();
    await waits.confirm(key, writer);
    const refusal = waits.node.refusalOf('WAIT');
    if (refusal && !waits.areReplicasUnknown) this.#warnOfRefusal(refusal);
  }

  #warnOfRefusal(error: unknown): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    this.reporting.warn(
      `redis at ${this.connection.address} refuses WAIT (${sanitized(error)?.message}), so the store does not wait for ` +
        `its replica, and a failover can lose the latest writes. Add +wait as in ${section('Least ACL', 'guides/hosted-services.md')}, ` +
        'and restart the application. If the service has no WAIT, set waitReplicas: false.',
    );
  }

  #waitsOf(key: string): ReplicaWaits {
    const { connection } = this;
    const create = (node: WatchedNode) => new ReplicaWaits(node, connection, this.#policy, this.reporting);
    return this.#waits.getOrInsertComputed(connection.watch(key), create);
  }
}

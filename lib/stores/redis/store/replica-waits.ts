import { systemClock } from '../../../core/contract/index.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { backoff } from '../../../utils/backoff.js';
import { sleep } from '../../../utils/clock.js';
import { endOfTurn } from '../../../utils/end-of-turn.js';
import { section } from '../../../utils/pages.js';
import type { CallOptions, RedisConnection, TimedReply } from '../client/redis-connection.js';
import { isReplica, sanitized } from '../client/redis-errors.js';
import { integerOf } from '../client/redis-script.js';
import { slotsScript } from '../client/server-checks.js';
import type { WatchedNode } from '../client/watched-node.js';
import { atOnce, type Replicas, type Write } from './redis-replicas.js';

/** Long enough for a replica on another continent. A call is delayed by this much when its replica has just died. */
const WAIT_MS = 500;
/** An idle server checks the timeout of WAIT only ten times a second. */
const SERVER_TICK_MS = 100;
/** A reply can be held up by the WAIT ahead of its script, and then by its own. */
const MAX_DELAY_MS = 2 * (WAIT_MS + SERVER_TICK_MS);
/** A lease that is shorter could expire during a WAIT that times out. */
const MIN_TTL_MS = 2 * WAIT_MS;
/** A lease must outlast its own WAIT and the one ahead of it, and then those of its first renewal. */
const MIN_WAITS_PER_TTL = 6;
/** The pause after a timeout, so that a replica that is always too slow delays few calls. */
const PAUSE = { initial: 1_000, max: 30_000 };
const COUNT_INTERVAL_MS = 1_000;

/**
 * The default of `waitReplicas`: waits for one replica while the primary has one that keeps up, and otherwise goes on
 * without. Scripts take their usual way, with batches and redirections, and WAIT follows on the same connection.
 */
export class ReplicaWaits implements Replicas {
  readonly #primaries = new WeakMap<WatchedNode, Primary>();
  #isOn = false;
  #hasWarned = false;
  #lastWaitAt = -Infinity;

  constructor(
    private readonly connection: RedisConnection,
    private readonly warn: (warning: string) => void,
  ) {}

  get replyDelay(): number {
    return systemClock.now() - this.#lastWaitAt < MAX_DELAY_MS ? MAX_DELAY_MS : 0;
  }

  /** Tries WAIT, so that the first call meets neither a refusal nor a replica that has stalled. */
  async open(key: string): Promise<void> {
    const { connection } = this;
    const tryOnce = async (): Promise<void> => {
      await connection.ready(key);
      const primary = this.#primaryOf(key);
      await primary.node.refresh(key);
      // Without INFO, only WAIT shows whether there is a replica.
      if (primary.hasReplica || primary.areReplicasUnknown) await this.#confirm(primary, key);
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
    const { script, keys, ttl, hasWritten, inTurn = atOnce } = write;
    const [key = ''] = keys;
    const waits = this.#isOn && ttl >= MIN_TTL_MS;
    const counted = waits ? this.#primaryOf(key).probeWithoutInfo(key) : undefined;
    if (counted) await counted;
    const result = await inTurn(() => this.connection.run(script, keys, write.args, options));
    if (!waits || !hasWritten(result.reply)) return result;
    const primary = this.#primaryOf(key);
    if (!primary.hasReplica || ttl < MIN_WAITS_PER_TTL * primary.shortestDuration) return result;
    try {
      await this.#confirm(primary, key);
      return result;
    } catch (error) {
      if (!isReplica(error)) throw error;
      primary.node.expire();
      if (write.noRetry) throw error;
      // The primary was demoted after the script. The repeat leads to its successor, as any request would.
      return this.run({ ...write, noRetry: true }, options);
    }
  }

  async #confirm(primary: Primary, key: string): Promise<void> {
    this.#lastWaitAt = systemClock.now();
    await primary.confirm(key);
    const refusal = primary.node.refusalOf('WAIT');
    if (refusal && !primary.areReplicasUnknown) this.#warnOfRefusal(refusal);
  }

  #warnOfRefusal(error: unknown): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    this.warn(
      `redis at ${this.connection.address} refuses WAIT (${sanitized(error)?.message}), so the store does not wait for ` +
        `its replica, and a failover can lose the latest writes. Add +wait as in ${section('Least ACL', 'guides/hosted-services.md')}, ` +
        'and restart the application. If the service has no WAIT, set waitReplicas: false.',
    );
  }

  #primaryOf(key: string): Primary {
    const node = this.connection.watch(key);
    let primary = this.#primaries.get(node);
    if (primary === undefined) this.#primaries.set(node, (primary = new Primary(node, this.connection, this.warn)));
    return primary;
  }
}

/** The WAITs of one connection. One runs at a time, and all writes made in the meantime share the next. */
class Primary {
  /** The distance of the replica: the time that the fastest confirmation took, in ms, or 0 before the first. */
  shortestDuration = 0;
  #lastDuration = 0;
  #inFlight: Promise<void> | undefined;
  #next: Promise<void> | undefined;
  /** The timeouts since the last confirmation. */
  #timeouts = 0;
  #pausedUntil = -Infinity;
  /** The offset that a replica must reach after a timeout. */
  #catchUpOffset = 0;
  /** Without INFO: whether WAIT has shown a replica since the last timeout. */
  #hasSeenReplica = false;
  #nextCountAt = -Infinity;
  /** Later calls wait for it too, so that they keep their order. */
  #counting: Promise<void> | undefined;

  constructor(
    readonly node: WatchedNode,
    private readonly connection: RedisConnection,
    private readonly warn: (warning: string) => void,
  ) {}

  get areReplicasUnknown(): boolean {
    return this.node.replication.replicas === undefined;
  }

  /** Whether a replica can be expected to confirm a write. */
  get hasReplica(): boolean {
    const { replicas, offset } = this.node.replication;
    // The offset starts again when a node of a cluster restarts.
    const keepsUp = replicas?.some((each) => each >= Math.min(this.#catchUpOffset, offset)) ?? this.#hasSeenReplica;
    return keepsUp && systemClock.now() >= this.#pausedUntil;
  }

  /**
   * Looks for a replica without INFO, if that is due. `WAIT 0` never blocks. It counts the replicas that have the
   * connection's earlier writes, so it must precede the script. Never rejects.
   */
  probeWithoutInfo(key: string): Promise<void> | undefined {
    const { node, connection } = this;
    if (this.#counting || !this.areReplicasUnknown || this.#hasSeenReplica || node.refusalOf('WAIT'))
      return this.#counting;
    if (systemClock.now() < this.#nextCountAt || !connection.readiness.isReady(key)) return undefined;
    this.#nextCountAt = systemClock.now() + COUNT_INTERVAL_MS;
    this.#counting = connection
      .request(() => node.unlessRefused(key, 'WAIT', '0', '1'), key)
      .then(
        (count) => void (this.#hasSeenReplica = Number(count) > 0),
        () => undefined,
      )
      .finally(() => (this.#counting = undefined));
    return this.#counting;
  }

  /**
   * Resolves when a replica has the writes so far, or has had its time.
   *
   * @throws LockStoreError if the primary has gone meanwhile, because its successor may lack the writes
   */
  confirm(key: string): Promise<void> | undefined {
    if (this.node.refusalOf('WAIT')) return undefined;
    return (this.#next ??= this.#takeTurn(key));
  }

  async #takeTurn(key: string): Promise<void> {
    try {
      await this.#inFlight;
      await this.#letOthersPass();
    } finally {
      this.#next = undefined;
    }
    // The WAIT ahead has timed out.
    if (systemClock.now() < this.#pausedUntil) return;
    await (this.#inFlight = this.#wait(key).finally(() => (this.#inFlight = undefined)));
  }

  /**
   * WAIT blocks its connection. The requests that the previous one has held up go first, with those that they set off,
   * or a distant replica would let only one round of requests through for each of its round trips.
   */
  async #letOthersPass(): Promise<void> {
    const deadline = systemClock.now() + this.#lastDuration / 2;
    await endOfTurn();
    while (this.connection.isBusy && systemClock.now() + 1 < deadline) await sleep(systemClock, 1);
  }

  async #wait(key: string): Promise<void> {
    const { node, connection } = this;
    const requireSameConnection = (): void => {
      // WAIT covers only the writes of its own connection.
      if (connection.watch(key) === node && connection.driver.ready) return;
      throw new LockStoreError(`redis at ${connection.address}: the connection was lost before a replica confirmed`);
    };
    requireSameConnection();
    const start = systemClock.now();
    const send = (): Promise<unknown> => node.unlessRefused(key, 'WAIT', '1', String(WAIT_MS));
    const reply = await connection.block(send, key, WAIT_MS + SERVER_TICK_MS);
    requireSameConnection();
    if (reply === undefined) return;
    if (integerOf(reply) === 0) return this.#pause(key);
    this.#lastDuration = systemClock.now() - start;
    this.shortestDuration = Math.min(this.shortestDuration || Infinity, this.#lastDuration);
    this.#hasSeenReplica = true;
    this.#timeouts = 0;
  }

  async #pause(key: string): Promise<void> {
    if (this.#timeouts === 0 && this.hasReplica) {
      this.warn(
        `redis at ${this.connection.address}: no replica has confirmed a write within ${WAIT_MS} ms. The store goes on ` +
          'without waiting until one has caught up, and a failover can meanwhile lose the latest writes.',
      );
    }
    this.#pausedUntil = systemClock.now() + backoff(this.#timeouts++, PAUSE);
    this.#hasSeenReplica = false;
    this.node.expire();
    await this.node.refresh(key);
    this.#catchUpOffset = this.node.replication.offset;
  }
}

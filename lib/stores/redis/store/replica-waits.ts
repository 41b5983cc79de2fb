import { systemClock } from '../../../core/contract/index.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { backoff } from '../../../utils/backoff.js';
import { sleep } from '../../../utils/clock.js';
import { endOfTurn } from '../../../utils/end-of-turn.js';
import type { RedisConnection } from '../client/redis-connection.js';
import { integerOf, wholeMs } from '../client/redis-script.js';
import type { WatchedNode } from '../client/watched-node.js';

/** An idle server checks the timeout of WAIT only ten times a second. */
export const SERVER_TICK_MS = 100;
/** A lease must outlast its own WAIT and the one ahead of it, and then those of its first renewal. */
const MIN_WAITS_PER_TTL = 6;
/** The pause after a timeout, so that a replica that is always too slow delays few calls. */
const PAUSE = { initial: 1_000, max: 30_000 };
const COUNT_INTERVAL_MS = 1_000;

export interface Policy {
  readonly count: number;
  readonly timeout: number;
  /** Whether a call fails if the replicas do not confirm it. */
  readonly isRequired: boolean;
}

export interface Reporting {
  readonly keeps: 'locks' | 'records';
  readonly warn: (warning: string) => void;
}

/**
 * The WAITs of one connection. WAIT blocks it, so one runs at a time, and all writes made meanwhile share the next.
 *
 * @see https://redis.io/docs/latest/commands/wait/
 */
export class ReplicaWaits {
  /** The fastest confirmation in ms, as a measure of the replica's distance. */
  #shortestDuration = 0;
  #lastDuration = 0;
  #inFlight: Promise<unknown> | undefined;
  #next: Promise<unknown> | undefined;
  /** Consecutive timeouts. */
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
    private readonly policy: Policy,
    private readonly reporting: Reporting,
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

  suits(ttl: number): boolean {
    return this.hasReplica && ttl >= MIN_WAITS_PER_TTL * this.#shortestDuration;
  }

  /**
   * Looks for a replica with `WAIT 0`, which never blocks. It counts the replicas that have the connection's earlier
   * writes, so it must precede the script. Never rejects.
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
   * Waits for the replicas. Rejects if the primary has gone meanwhile, because its successor may lack the writes.
   * @param writer the identity of the script's connection, if replicas are required. Sentinel and Cluster clients
   * reconnect without notice, and WAIT would succeed at once on the new connection.
   */
  async confirm(key: string, writer?: Promise<string>): Promise<void> {
    if (this.node.refusalOf('WAIT')) return;
    const [waiter, expected] = await Promise.all([(this.#next ??= this.#takeTurn(key)), writer]);
    if (waiter !== expected) throw this.#lost();
  }

  async #takeTurn(key: string): Promise<unknown> {
    try {
      // Too few replicas for earlier writes say nothing about later ones.
      await (this.policy.isRequired ? this.#inFlight?.catch(() => undefined) : this.#inFlight);
      await this.#letOthersPass();
    } finally {
      this.#next = undefined;
    }
    // The WAIT ahead has timed out.
    if (systemClock.now() < this.#pausedUntil) return undefined;
    return (this.#inFlight = this.#wait(key).finally(() => (this.#inFlight = undefined)));
  }

  /**
   * Lets the requests that the previous WAIT has blocked go first, with their follow-ups. Otherwise each round of
   * requests would cost a round trip to the replica.
   */
  async #letOthersPass(): Promise<void> {
    const deadline = systemClock.now() + this.#lastDuration / 2;
    await endOfTurn();
    while (this.connection.isBusy && systemClock.now() + 1 < deadline) await sleep(systemClock, 1);
  }

  /** Returns the identity of the connection, if the replicas are required. */
  async #wait(key: string): Promise<unknown> {
    const { node, connection } = this;
    const { count, timeout, isRequired } = this.policy;
    const requireSameConnection = (): void => {
      // WAIT covers only the writes of its own connection.
      if (connection.watch(key) !== node || !connection.driver.ready) throw this.#lost();
    };
    requireSameConnection();
    const start = systemClock.now();
    const wait = ['WAIT', String(count), wholeMs(timeout)] as const;
    const send = async (): Promise<unknown[]> => {
      if (!isRequired) return [await node.unlessRefused(key, ...wait)];
      const target = await connection.driver.node(key);
      return Promise.all([target.command(...wait), connection.identify(target)]);
    };
    const [reply, identity] = await connection.block(send, key, timeout + SERVER_TICK_MS);
    requireSameConnection();
    if (node.refusalOf('WAIT')) return undefined;
    const confirmed = integerOf(reply);
    if (confirmed < count) {
      if (!isRequired) return this.#pause(key);
      const what = `${confirmed} of ${count} replicas confirmed the ${this.reporting.keeps === 'locks' ? 'lock' : 'record'}`;
      throw new LockStoreError(`redis at ${connection.address}: ${what} within ${timeout} ms (waitReplicas)`);
    }
    this.#lastDuration = systemClock.now() - start;
    this.#shortestDuration = Math.min(this.#shortestDuration || Infinity, this.#lastDuration);
    this.#hasSeenReplica = true;
    this.#timeouts = 0;
    return identity;
  }

  #lost(): LockStoreError {
    return new LockStoreError(`redis at ${this.connection.address}: the connection was lost before replicas confirmed`);
  }

  async #pause(key: string): Promise<void> {
    if (this.#timeouts === 0 && this.hasReplica) {
      this.reporting.warn(
        `redis at ${this.connection.address}: no replica has confirmed a write within ${this.policy.timeout} ms. The store goes on ` +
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

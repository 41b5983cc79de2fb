import { randomBytes } from 'node:crypto';
import { systemClock, type TransferRequest } from '../../core/contract/index.js';
import { LockOptionsError, LockUnavailableError } from '../../core/errors/index.js';
import { inChunks } from '../../utils/in-chunks.js';
import type { RecoveringDriver } from '../redis-client/recovering.driver.js';
import { renewScript, whole, type RedisScript } from '../redis-client/redis.script.js';
import { Subscriptions } from '../redis-client/redis.subscriptions.js';
import { detectHashSlots, refusingProxies, slotsScript } from '../redis-client/server-checks.js';
import type { Lease } from '../shared/lease.hold.js';
import { NodeFailure, NodeLink, type NodeRequest } from './node.link.js';
import { PendingWithdrawals } from './pending-withdrawals.js';
import { PLACE } from './redlock.options.js';
import {
  identityScript,
  lookScript,
  transferScript,
  voteScript,
  withdrawScript,
  type RedlockNames,
  type SeenVote,
  type VoteReply,
  type WithdrawReply,
} from './redlock.scripts.js';

export interface VoteCall extends Lease {
  readonly label: string;
}

export interface NodeSettings {
  readonly names: RedlockNames;
  /** ms that one request may take. */
  readonly nodeTimeout: number;
  readonly pollInterval: number;
  /** The nodes that were seen, by their run id. */
  readonly seen: Map<string, RedlockNode>;
}

/** ms. */
const BETWEEN_CHECKS = 500;
const SHORTEST_ECHO = 500;
const PROBE_TTL = '5000';

/** One of the independent servers: what it can be asked for, and the votes that must be withdrawn from it. */
export class RedlockNode {
  readonly link: NodeLink;
  readonly subscriber: Subscriptions;
  readonly #pending = new PendingWithdrawals(({ key, owner, round }) => this.#withdraw(key, owner, round));
  /** Why it does not vote yet; `undefined` once it does. */
  #problem: Error | undefined;
  #checkedAt = -Infinity;

  constructor(
    private readonly driver: RecoveringDriver,
    private readonly settings: NodeSettings,
  ) {
    this.link = new NodeLink(driver, () => void this.#pending.flush());
    this.#problem = this.link.error('was not reached yet');
    this.subscriber = new Subscriptions(driver, Math.max(settings.nodeTimeout, SHORTEST_ECHO), settings.pollInterval);
  }

  get address(): string {
    return this.driver.address;
  }

  /** Whether an answer can be expected. */
  get up(): boolean {
    return !this.#problem && this.link.up;
  }

  /** Waits for the connection, and for what has to be so before it votes. */
  async start(timeout: number, onRetry: (cause: unknown) => void): Promise<void> {
    const deadline = systemClock.now() + timeout;
    await refusingProxies(this.driver, async (checkForProxy) => {
      const report = (cause: unknown): void => {
        checkForProxy();
        onRetry(cause);
      };
      await this.link.connect({ timeout, waitIfClosed: true, onRetry: report });
      await this.#check(Math.max(1, deadline - systemClock.now()));
    });
  }

  /** @param timeout ms @param wanted whether anybody still wants the vote once it can be asked for */
  vote(
    { key, owner, label, ttl }: VoteCall,
    round: number,
    timeout: number,
    wanted: () => boolean,
  ): Promise<VoteReply> {
    const args = [owner, String(round), this.settings.names.value(owner, round, label), whole(ttl)];
    return this.#run(voteScript, [key], args, { timeout, wanted });
  }

  /** Takes an owner's vote back, later if the node cannot be asked now. */
  async withdraw(key: string, owner: string, round: number): Promise<WithdrawReply> {
    try {
      return await this.#withdraw(key, owner, round);
    } catch (error) {
      this.#pending.enqueue({ key, owner, round });
      throw error;
    }
  }

  /** For each vote whether it was extended. */
  renew(leases: readonly Lease[]): Promise<boolean[]> {
    // Votes have no common hash tag.
    if (this.driver.clustered && leases.length > 1) return inChunks(leases, 1, (lease) => this.renew(lease));
    const keys = leases.map(({ key }) => key);
    const args = leases.flatMap(({ owner, ttl }) => [owner, whole(ttl)]);
    return this.#run(renewScript, keys, args);
  }

  /** Returns whether `from` had the vote. */
  transfer({ key, from, owner, label, ttl }: TransferRequest, round: number): Promise<boolean> {
    return this.#run(transferScript, [key], [from, this.settings.names.value(owner, round, label), whole(ttl)]);
  }

  look(key: string): Promise<SeenVote | undefined> {
    return this.#run(lookScript, [key], []);
  }

  /** Takes anybody's vote back. */
  clear(key: string): Promise<WithdrawReply> {
    return this.#withdraw(key, '', 0);
  }

  close(reason: LockUnavailableError): void {
    this.#pending.close();
    this.link.close(reason);
    this.subscriber.destroy();
  }

  /** Ends the connection where it is ours. */
  disconnect(timeout: number): Promise<void> {
    return this.driver.close(timeout);
  }

  async #check(timeout: number): Promise<void> {
    this.#checkedAt = systemClock.now();
    try {
      await this.#tryOut(timeout);
      this.#problem = undefined;
    } catch (error) {
      this.#problem = error instanceof NodeFailure ? error.cause : (error as Error);
      throw error;
    }
  }

  /**
   * Asks the server who it is, and goes once through everything that it will ever be sent, on a key of its own: a missing
   * permission, or a replica that cannot be written to, is found when the application starts.
   */
  async #tryOut(timeout: number): Promise<void> {
    const { names, seen } = this.settings;
    const probing = { timeout, probing: true };
    // A proxy may have none.
    const runId = await this.#run(identityScript, [], [], probing);
    const other = seen.get(runId ?? '') ?? this;
    if (other !== this) {
      throw new LockOptionsError(
        `${PLACE}: ${other.address} and ${this.address} are the same server. Every node must be a server of its own.`,
      );
    }
    if (runId !== undefined) seen.set(runId, this);
    await detectHashSlots(
      this.driver,
      (keys) => this.#run(slotsScript, keys, [], probing),
      'Each node of Redlock must be an independent server. For a cluster, use redisStore() with a cluster client.',
    );
    const owner = randomBytes(16).toString('hex');
    const key = `probe:${owner}`;
    const channel = names.channel(key);
    await this.subscriber.confirmed(channel, () => undefined, timeout);
    await this.#run(voteScript, [key], [owner, '0', owner, PROBE_TTL], probing);
    await this.#run(renewScript, [key], [owner, PROBE_TTL], probing);
    await this.#run(lookScript, [key], [], probing);
    await this.#run(withdrawScript, [key], [owner, '0', channel], probing);
    this.subscriber.unsubscribe(channel).catch(() => undefined);
  }

  /** A node that could not be reached at the start is checked as soon as it is needed. */
  #mustBeChecked(): void {
    if (!this.#problem) return;
    if (systemClock.now() > this.#checkedAt + BETWEEN_CHECKS) {
      this.#check(this.settings.nodeTimeout).catch(() => undefined);
    }
    throw new NodeFailure(this.#problem, false);
  }

  #withdraw(key: string, owner: string, round: number): Promise<WithdrawReply> {
    return this.#run(withdrawScript, [key], [owner, String(round), this.settings.names.channel(key)]);
  }

  async #run<T>(
    script: RedisScript<T>,
    keys: readonly string[],
    args: readonly string[],
    { probing = false, ...options }: Partial<Pick<NodeRequest, 'timeout' | 'wanted'>> & { probing?: boolean } = {},
  ): Promise<T> {
    if (!probing) this.#mustBeChecked();
    const { names, nodeTimeout: timeout } = this.settings;
    return this.link.run({ timeout, ...options, script, keys: keys.map((key) => names.lock(key)), args });
  }
}

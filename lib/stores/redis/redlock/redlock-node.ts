import { randomBytes } from 'node:crypto';
import { systemClock, type RetryListener, type TransferRequest } from '../../../core/contract/index.js';
import { isRetryable, LockOptionsError, LockStoreError } from '../../../core/errors/index.js';
import { inChunks } from '../../../utils/in-chunks.js';
import { checkRisks, type DataLossOptions } from '../../common/data-loss.js';
import type { LeaseRequest } from '../../common/lease-hold.js';
import { closeDriver, type ClientSource } from '../client/driver-factory.js';
import type { RedisClient } from '../client/redis-client.js';
import { keyPatternOf, RedisConnection, type CallOptions } from '../client/redis-connection.js';
import { describeClient, type RedisDriver } from '../client/redis-driver.js';
import { toLockError, WritableReplicaError } from '../client/redis-errors.js';
import { infoField, wholeMs, type RedisScript } from '../client/redis-script.js';
import { clusteredArgument, renewScript } from '../client/common-scripts.js';
import type { StoreListener } from '../client/client-store.js';
import { Subscriptions } from '../client/redis-subscriptions.js';
import {
  detectHashSlots,
  evictionRisks,
  PROBE_TTL_MS,
  readInfo,
  requirePrimary,
  requireSameDatabase,
  slotsScript,
  unreported,
} from '../client/server-checks.js';
import type { RedlockKeys } from './redlock-keys.js';
import { CALL_SITE } from './redlock-options.js';
import {
  databaseScript,
  inspectScript,
  transferScript,
  voteBatch,
  voteScript,
  withdrawScript,
  type SeenVote,
  type VoteReply,
  type WithdrawReply,
} from './redlock-scripts.js';
import { PendingWithdrawals } from './redlock-withdrawals.js';

const MIN_CHECK_INTERVAL_MS = 500;
const MIN_ECHO_TIMEOUT_MS = 500;

export interface VoteCall extends LeaseRequest {
  readonly label: string;
}

interface NodeSettings extends DataLossOptions, StoreListener {
  readonly keys: RedlockKeys;
  readonly database: number | undefined;
  readonly nodeTimeout: number;
  readonly pollInterval: number;
  /** The store's nodes by `run_id`, to detect a server that is listed twice. */
  readonly seen: Map<string, RedlockNode>;
}

interface RunOptions extends CallOptions {
  readonly probing?: boolean;
}

/** A request to one node that has no usable reply. */
export class NodeFailure extends Error {
  constructor(
    override readonly cause: Error,
    /** Whether the node may have executed the request. */
    readonly sent: boolean,
  ) {
    super(cause.message);
    this.name = 'NodeFailure';
  }
}

/** Whether a start-up check has failed because of the node's configuration, and not an outage. */
export function isMisconfigured(problem: Error): boolean {
  return problem instanceof WritableReplicaError || !isRetryable(problem);
}

/** One independent Redis server. It votes only after passing its start-up check. */
export class RedlockNode {
  readonly subscriptions: Subscriptions;
  warnings: readonly string[] = [];
  /** Whether the store has opened without this node, which then logs its own warnings. */
  isLate = false;
  readonly #connection: RedisConnection;
  readonly #pending = new PendingWithdrawals(({ key, owner, round }) => this.#withdraw(key, owner, round));
  /** Why the node may not vote yet. */
  #problem: Error | undefined;
  #checkedAt = -Infinity;
  #hasReportedRefusal = false;

  constructor(
    private readonly source: ClientSource<RedisClient>,
    private readonly driver: RedisDriver,
    private readonly settings: NodeSettings,
  ) {
    const { nodeTimeout, pollInterval, keys, warn } = settings;
    const keyPattern = keys.isPlain
      ? `${keyPatternOf(driver, 'probe')} for the start-up check, and those that the application locks`
      : keyPatternOf(driver, keys.lock(''));
    this.#connection = new RedisConnection(driver, nodeTimeout, voteBatch, keyPattern);
    this.#problem = this.#error('has not been reached yet');
    const timeout = Math.max(nodeTimeout, MIN_ECHO_TIMEOUT_MS);
    this.subscriptions = new Subscriptions(this.#connection, { timeout, pollInterval, key: keys.lock('probe'), warn });
  }

  get address(): string {
    return this.driver.address;
  }

  get description(): string {
    return describeClient(this.driver);
  }

  get isUp(): boolean {
    return !this.#problem && this.#connection.readiness.isReady();
  }

  get startUpProblem(): LockStoreError {
    return this.#connection.readiness.unavailability ?? this.#error('was not ready in time');
  }

  async start(timeout: number, onRetry: RetryListener): Promise<void> {
    const deadline = systemClock.now() + timeout;
    await this.#connection.readiness.wait({ timeout, onRetry });
    await this.#check(Math.max(1, deadline - systemClock.now()));
  }

  /** The request is dropped unless it is still `wanted` when it can be sent. */
  vote(
    { key, owner, label, ttl }: VoteCall,
    round: number,
    timeout: number,
    wanted: () => boolean,
  ): Promise<VoteReply> {
    const args = [owner, String(round), this.settings.keys.value(owner, round, label), wholeMs(ttl)];
    return this.#run(voteScript, [key], args, { timeout, wanted });
  }

  /** If this rejects, it also retries in the background. */
  async withdraw(key: string, owner: string, round: number): Promise<WithdrawReply> {
    try {
      return await this.#withdraw(key, owner, round);
    } catch (error) {
      this.#pending.enqueue({ key, owner, round });
      throw error;
    }
  }

  renew(leases: readonly LeaseRequest[]): Promise<boolean[]> {
    // The keys share no hash tag, so a server with hash slots needs a call for each.
    if (this.driver.clustered && leases.length > 1) return inChunks(leases, 1, (lease) => this.renew(lease));
    const keys = leases.map(({ key }) => key);
    const args = leases.flatMap(({ owner, ttl }) => [owner, wholeMs(ttl)]);
    return this.#run(renewScript, keys, args);
  }

  /** Returns whether `from` had the vote. */
  transfer({ key, from, owner, label, ttl }: TransferRequest, round: number): Promise<boolean> {
    return this.#run(transferScript, [key], [from, this.settings.keys.value(owner, round, label), wholeMs(ttl)]);
  }

  inspect(key: string): Promise<SeenVote | undefined> {
    return this.#run(inspectScript, [key], []);
  }

  /** Deletes the vote of `owner`, or of anyone, in any round. */
  clear(key: string, owner = ''): Promise<WithdrawReply> {
    // The script compares 32 characters, but the value of another library can be longer.
    return this.#withdraw(key, owner.slice(0, 32), Number.MAX_SAFE_INTEGER);
  }

  close(reason: LockStoreError): void {
    this.#pending.close();
    this.#connection.close(reason);
    this.subscriptions.destroy();
  }

  disconnect(timeout: number): Promise<void> {
    return closeDriver(this.driver, timeout);
  }

  async #check(timeout: number): Promise<void> {
    this.#checkedAt = systemClock.now();
    try {
      await this.#selfTest(timeout);
      // Warns when the node becomes able to vote, not at every check that passes.
      if (this.isLate && this.#problem) for (const warning of this.warnings) this.settings.warn(warning);
      this.#problem = undefined;
    } catch (error) {
      this.#problem = error instanceof NodeFailure ? error.cause : (error as Error);
      if (this.isLate && !this.#hasReportedRefusal && isMisconfigured(this.#problem)) {
        this.#hasReportedRefusal = true;
        this.settings.warn(`a node is back, but may not vote: ${this.#problem.message}`);
      }
      throw error;
    }
  }

  /** Runs each lock command once, to find a missing permission or a replica at start-up. */
  async #selfTest(timeout: number): Promise<void> {
    const { keys, database, seen } = this.settings;
    const probing = { timeout, probing: true };
    await detectHashSlots(
      this.driver,
      (probes) => this.#run(slotsScript, probes, [], probing),
      'Each node of Redlock must be an independent server. For a cluster, use redisStore() with a cluster client. Its locks have other names than those of the redlock package.',
    );
    const runId = infoField(await readInfo(this.#connection, keys.lock('probe'), 'server', timeout), 'run_id');
    const other = seen.get(runId ?? '') ?? this;
    if (other !== this) {
      throw new LockOptionsError(
        `${CALL_SITE}: ${other.address} and ${this.address} are the same server. Each node must be a separate Redis server.`,
      );
    }
    if (runId !== undefined) seen.set(runId, this);
    const owner = randomBytes(16).toString('hex');
    const key = `probe:${owner}`;
    await this.#run(voteScript, [key], [owner, '0', owner, wholeMs(PROBE_TTL_MS)], probing);
    await requireSameDatabase(this.source, this.#connection, keys.lock(key), timeout);
    if (database !== undefined && !(await this.#run(databaseScript, [key], [String(database)], probing))) {
      throw new LockOptionsError(
        `${CALL_SITE}: redlock locks in database ${database} (its db setting), but its client for ${this.address} uses another, so the ` +
          `store would not see its locks. Pass { clients, prefix: '' } instead, with clients for database ${database}.`,
      );
    }
    await this.#run(renewScript, [key], [owner, wholeMs(PROBE_TTL_MS)], probing);
    await this.#run(inspectScript, [key], [], probing);
    await this.#withdraw(key, owner, 0, probing);
    await this.subscriptions.open(keys.evictions, { onMessage: this.settings.onEviction });
    const memory = await readInfo(this.#connection, keys.lock(key), 'memory', timeout);
    const risks = [
      ...evictionRisks(memory, this.address, 'locks'),
      ...(await requirePrimary(this.#connection, keys.lock(key))),
    ];
    if (runId === undefined)
      risks.push(unreported(this.address, 'run_id', 'it may be listed twice, and have two votes'));
    this.warnings = checkRisks(risks, this.settings, CALL_SITE);
  }

  #requireChecked(): void {
    if (!this.#problem) return;
    if (systemClock.now() > this.#checkedAt + MIN_CHECK_INTERVAL_MS) {
      this.#check(this.settings.nodeTimeout).catch(() => undefined);
    }
    throw new NodeFailure(this.#problem, false);
  }

  #withdraw(key: string, owner: string, round: number, options?: RunOptions): Promise<WithdrawReply> {
    const args = [owner, String(round), this.settings.keys.channel(key), clusteredArgument(this.driver)];
    return this.#run(withdrawScript, [key], args, options);
  }

  async #run<T>(
    script: RedisScript<T>,
    keys: readonly string[],
    args: readonly string[],
    { probing = false, ...options }: RunOptions = {},
  ): Promise<T> {
    if (!probing) this.#requireChecked();
    if (!this.#connection.readiness.isReady()) await this.#connect(options);
    const names = keys.map((key) => this.settings.keys.lock(key));
    try {
      return (await this.#connection.run(script, names, args, options)).reply;
    } catch (error) {
      throw new NodeFailure(error as Error, true);
    }
  }

  /** Waits for the connection, but not for a silent node, which would delay every split vote. */
  async #connect(options: CallOptions): Promise<void> {
    const { readiness } = this.#connection;
    try {
      if (this.driver.ready) throw readiness.refusal();
      await this.#connection.ready(undefined, options);
      if (options.wanted?.() === false) throw this.#error('connected after the request had been decided');
    } catch (error) {
      throw new NodeFailure(toLockError(error, this.address), false);
    }
  }

  #error(problem: string): LockStoreError {
    return new LockStoreError(`redis at ${this.address} ${problem}`);
  }
}

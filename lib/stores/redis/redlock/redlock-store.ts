import {
  leaseDeadline,
  systemClock,
  type AcquireRequest,
  type AcquireResult,
  type LockStore,
  type RenewOutcome,
  type RenewRequest,
  type RetryListener,
  type StoreGuarantees,
  type StoreHold,
  type TransferRequest,
} from '../../../core/contract/index.js';
import { within } from '../../../core/deadline.js';
import { detailOf, LockStoreError } from '../../../core/errors/index.js';
import { backoff } from '../../../utils/backoff.js';
import { unlessAborted } from '../../../utils/cancellation.js';
import { sleep } from '../../../utils/clock.js';
import { inChunks } from '../../../utils/in-chunks.js';
import { BEFORE_CHANGING_STORE } from '../../../utils/pages.js';
import { LeaseHold, type Releaser } from '../../common/lease-hold.js';
import type { Opening } from '../../common/lifecycle.js';
import { untilNextPoll, waitLoop, type Contention } from '../../common/wait-loop.js';
import { ClientStore, type ClientResources, type StoreListener } from '../client/client-store.js';
import { driverFor } from '../client/driver-factory.js';
import { RENEWALS_PER_SCRIPT } from '../client/common-scripts.js';
import { pollIntervalOf } from '../client/redis-subscriptions.js';
import { RedlockKeys } from './redlock-keys.js';
import { RedlockLocks, type QuorumGrant } from './redlock-locks.js';
import { isMisconfigured, RedlockNode, type VoteCall } from './redlock-node.js';
import { CALL_SITE, type RedlockSettings } from './redlock-options.js';
import { broadcast, noQuorum } from './redlock-quorum.js';
import { RedlockWakeUps } from './redlock-wake-ups.js';

const GUARANTEES: StoreGuarantees = Object.freeze({
  ownership: true,
  fencing: 'none',
  survivesFailover: false,
  fifo: false,
  reach: 'network',
  expiry: 'lease',
  wakeUp: 'push',
});

/** Shrinks by 1 ms with each retry, which favors those that have waited longer. */
const NEW_WAITER_DELAY_MS = 3;
/** It needs no maximum, because the next poll limits the delay. */
const SPLIT_BACKOFF = { initial: 10, max: Infinity };
/** Lets other processes be notified of a release, and request their votes. */
const MIN_YIELD_MS = 5;

/** How long start-up waits for the remaining nodes once a majority is ready. */
const SLOW_NODE_GRACE_MS = 500;
const SINGLE_NODE_WARNING =
  'redlockStore has a single node, so it tolerates no failure. Once no instance locks with the redlock package, ' +
  `switch to redisStore, whose locks have other names. ${BEFORE_CHANGING_STORE}.`;

class RedlockHold extends LeaseHold {
  readonly label: string;

  constructor(
    { key, owner, label }: Omit<VoteCall, 'ttl'>,
    readonly grant: QuorumGrant,
    releaser: Releaser,
  ) {
    super(key, owner, undefined, grant.validUntil, releaser);
    this.label = label;
  }
}

export class RedlockStore extends ClientStore<RedlockResources> implements LockStore {
  readonly guarantees = GUARANTEES;
  /** A transfer does not restore the votes of nodes that were down, so a long lease ends up without a majority. */
  readonly isVolatile = true;
  /** For each recently released key, resolves when this process may request it again. */
  readonly #turns = new Map<string, Promise<void>>();

  constructor(private readonly settings: RedlockSettings) {
    super('redlock', (opening, listener) => RedlockResources.open(settings, opening, listener));
  }

  async acquire(request: AcquireRequest): Promise<AcquireResult> {
    const resources = this.lifecycle.get();
    if (request.wait) await this.#turns.get(request.key);
    let attempts = 0;
    let splits = 0;
    let firstRefusedAt: number | undefined;
    const attempt = async (): Promise<StoreHold | Contention> => {
      const delay = NEW_WAITER_DELAY_MS + 1 - attempts;
      if (attempts > 0 && delay > 0) await sleep(systemClock, delay, { keepAlive: false });
      attempts += 1;
      const outcome = await resources.locks.acquire(request);
      if (outcome.won) return this.#holdOf(resources, request, outcome);
      const { holder, split } = outcome;
      if (request.wait) resources.wakeUps.verify();
      splits = split ? splits + 1 : 0;
      const now = systemClock.now();
      const interval = pollIntervalOf(this.settings, resources.wakeUps.isLive, now - (firstRefusedAt ??= now));
      const nextPoll = untilNextPoll(interval, holder.remaining);
      // The key is probably free after a split vote. Only full jitter spreads the owners enough to avoid another.
      const nextVote = splits > 0 ? Math.random() * backoff(splits - 1, SPLIT_BACKOFF) : Infinity;
      return { holder, retryIn: Math.min(nextPoll, nextVote) };
    };
    const first = await attempt();
    if ('release' in first) return { acquired: true, hold: first };
    return request.wait
      ? waitLoop(request, resources.wakeUps, attempt, first)
      : { acquired: false, holder: first.holder };
  }

  abandon(key: string, owner: string): Promise<void> {
    return this.lifecycle.use(({ locks }) => locks.abandon(key, owner));
  }

  renew(requests: readonly RenewRequest[]): Promise<RenewOutcome[]> {
    return this.lifecycle.use(({ locks }) =>
      inChunks(requests, RENEWALS_PER_SCRIPT, async (chunk) => {
        const renewals = chunk.map(({ hold, ttl }) => {
          const { key, owner, label, grant } = hold as RedlockHold;
          grant.quorums = undefined;
          return { key, owner, label, ttl, round: grant.round };
        });
        const { start, outcomes, error } = await locks.renew(renewals);
        chunk.forEach(({ hold, ttl }, index) => {
          if (!(hold instanceof LeaseHold) || outcomes[index] === 'lost') return;
          const deadline = leaseDeadline(start, ttl);
          // Even an unconfirmed renewal may have shortened the lease on some nodes.
          hold.validUntil = outcomes[index] === 'renewed' ? deadline : Math.min(hold.validUntil, deadline);
          hold.renewalError = outcomes[index] === 'renewed' ? undefined : error;
        });
        return outcomes;
      }),
    );
  }

  async transfer(request: TransferRequest): Promise<StoreHold | undefined> {
    const resources = this.lifecycle.get();
    const grant = await resources.locks.transfer(request);
    return grant && this.#holdOf(resources, request, grant);
  }

  #holdOf(resources: RedlockResources, call: VoteCall, grant: QuorumGrant): StoreHold {
    return new RedlockHold(call, grant, { release: (key, owner) => this.#release(resources, key, owner, grant) });
  }

  /**
   * Delays this process's next request for the key if others wait. Otherwise a busy process would reacquire it before
   * they are notified, and starve them.
   */
  async #release(resources: RedlockResources, key: string, owner: string, grant: QuorumGrant): Promise<boolean> {
    const start = systemClock.now();
    const own = resources.wakeUps.listensFor(key) ? 1 : 0;
    const released = resources.locks.release(key, owner, grant);
    const yieldToWaiters = async (): Promise<void> => {
      const others = await released.then(
        ({ listeners }) => listeners - own,
        () => 0,
      );
      if (others > 0) await sleep(systemClock, MIN_YIELD_MS + 2 * (systemClock.now() - start), { keepAlive: false });
      if (this.#turns.get(key) === turn) this.#turns.delete(key);
    };
    const turn = yieldToWaiters();
    this.#turns.set(key, turn);
    return (await released).had;
  }
}

class RedlockResources implements ClientResources {
  warnings: readonly string[] = [];
  readonly locks: RedlockLocks;
  readonly wakeUps: RedlockWakeUps;

  private constructor(
    private readonly nodes: readonly RedlockNode[],
    private readonly settings: RedlockSettings,
    private readonly keys: RedlockKeys,
  ) {
    this.locks = new RedlockLocks(nodes, settings.nodeTimeout);
    const subscriptions = nodes.map((node) => node.subscriptions);
    this.wakeUps = new RedlockWakeUps(subscriptions, Math.floor(nodes.length / 2) + 1, (key) => keys.channel(key));
  }

  static async open(
    settings: RedlockSettings,
    { signal, onRetry }: Opening,
    listener: StoreListener,
  ): Promise<RedlockResources> {
    const { sources, prefix, connectTimeout } = settings;
    const keys = new RedlockKeys(prefix);
    const clientSettings = { callSite: CALL_SITE, connectTimeout };
    const nodeSettings = { ...settings, ...listener, keys, seen: new Map<string, RedlockNode>() };
    const nodes = await Promise.all(
      sources.map(async (source) => new RedlockNode(source, await driverFor(source, clientSettings), nodeSettings)),
    );
    const resources = new RedlockResources(nodes, settings, keys);
    try {
      await unlessAborted(resources.#connect(onRetry), signal);
      return resources;
    } catch (error) {
      await resources.close(new LockStoreError('the redlock store could not be opened', { cause: error }));
      throw error;
    }
  }

  get description(): string {
    return [...this.nodes.map(({ description }) => description), `prefix "${this.settings.prefix}"`].join('; ');
  }

  announceEviction(key: string): Promise<unknown> {
    // A stalled node must not delay the release.
    return Promise.race(this.nodes.map(({ subscriptions }) => subscriptions.publish(this.keys.evictions, key)));
  }

  async close(reason: LockStoreError): Promise<void> {
    this.wakeUps.close(reason);
    for (const node of this.nodes) node.close(reason);
    await Promise.all(this.nodes.map((node) => node.disconnect(this.settings.nodeTimeout)));
  }

  /** Failures are tentative until no majority is left. */
  #startNodes(onRetry: RetryListener): Promise<void>[] {
    const { nodes } = this;
    const down = new Set<RedlockNode>();
    const onFailure = (node: RedlockNode, cause: unknown, tentative = false): void => {
      if (!tentative) down.add(node);
      if (tentative || down.size < nodes.length / 2) {
        onRetry(cause, { tentative: true });
      } else {
        const problem = `no quorum: ${down.size} of ${nodes.length} nodes are down; ${detailOf(cause)}`;
        onRetry(new LockStoreError(problem, { cause }));
      }
    };
    return nodes.map((node) =>
      node.start(this.settings.connectTimeout, (cause, options) => onFailure(node, cause, options?.tentative)),
    );
  }

  async #connect(onRetry: RetryListener): Promise<void> {
    const started = this.#startNodes(onRetry);
    const quorum = await broadcast(this.nodes, {
      request: (_, index) => started[index] as Promise<void>,
      decided: ({ hasQuorum, failures }) => hasQuorum || failures.some(({ cause }) => isMisconfigured(cause)),
    });
    if (quorum.hasQuorum)
      await within(Promise.allSettled(started), SLOW_NODE_GRACE_MS, 'connecting').catch(() => undefined);
    const wrong = quorum.failures.find(({ cause }) => isMisconfigured(cause));
    if (wrong) throw wrong.cause;
    if (!quorum.hasQuorum) throw noQuorum(quorum);
    const spare = quorum.replies.length - quorum.majority;
    const ofNodes = this.nodes.flatMap((node, index) => {
      const vote = quorum.votes[index];
      if (vote && 'reply' in vote) return node.warnings;
      node.isLate = true;
      const { message } = vote?.cause ?? node.startUpProblem;
      return (
        `a node cannot vote: ${message}. ${quorum.replies.length} of ${this.nodes.length} nodes are available, of which ` +
        `${spare === 0 ? 'none' : spare} may fail. Later lock requests check the node again.`
      );
    });
    this.warnings = this.nodes.length === 1 ? [SINGLE_NODE_WARNING, ...ofNodes] : ofNodes;
  }
}

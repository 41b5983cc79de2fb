import {
  leaseDeadline,
  systemClock,
  type AcquireRequest,
  type AcquireResult,
  type LockStore,
  type RenewOutcome,
  type RenewRequest,
  type StoreGuarantees,
  type StoreHold,
  type TransferRequest,
} from '../../core/contract/index.js';
import { LockUnavailableError } from '../../core/errors/index.js';
import { inChunks } from '../../utils/in-chunks.js';
import { unlessAborted } from '../../utils/unless-aborted.js';
import { ClientStore, type ClientResources } from '../redis-client/client.store.js';
import { driverFor } from '../redis-client/driver-of.js';
import { within } from '../shared/bounded.js';
import { LeaseHold, leasesOf } from '../shared/lease.hold.js';
import type { Opening } from '../shared/opened.js';
import { toAcquireResult, untilNextPoll, waitLoop, type Refusal } from '../shared/wait-loop.js';
import { poll } from './quorum-call.js';
import { pause, RedlockLocks, type QuorumGrant } from './redlock.locks.js';
import { RedlockNode } from './redlock.node.js';
import { PLACE, type RedlockSettings } from './redlock.options.js';
import { RedlockNames } from './redlock.scripts.js';
import { noQuorum } from './redlock.verdict.js';
import { RedlockWakeUps } from './redlock.wake-ups.js';

const GUARANTEES: StoreGuarantees = Object.freeze({
  ownership: true,
  fencing: 'none',
  survivesFailover: false,
  fifo: false,
  reach: 'network',
  expiry: 'lease',
  wakeUp: 'push',
});

// A script holds the server up for as long as it runs.
const RENEWALS_PER_SCRIPT = 100;
/** ms by which those who have just begun to wait let others go first. */
const HEAD_START = 3;
/** ms after a vote that was split; doubled with each further one. */
const FIRST_BACKOFF = 5;
/** ms by which others go first after a release, at least: the way of a message, and a round of votes. */
const SHORTEST_TURN = 5;

/** @see redlockStore */
export class RedlockStore extends ClientStore<RedlockResources> implements LockStore {
  readonly guarantees = GUARANTEES;
  /** By key, until when others go first. */
  readonly #turns = new Map<string, Promise<void>>();

  constructor(private readonly settings: RedlockSettings) {
    super('redlock', (opening, warn) => RedlockResources.open(settings, opening, warn));
  }

  async acquire(request: AcquireRequest): Promise<AcquireResult> {
    const resources = this.opened.get();
    if (request.wait) await this.#turns.get(request.key);
    let tries = 0;
    let splits = 0;
    const attempt = async (): Promise<StoreHold | Refusal> => {
      // Those who have waited for longer ask before those who have just begun.
      const head = HEAD_START + 1 - tries;
      if (tries > 0 && head > 0) await pause(head);
      tries += 1;
      const { key, owner, label, ttl } = request;
      const outcome = await resources.locks.acquire({ key, owner, label, ttl });
      if (outcome.won) return this.#holdOf(resources, key, owner, outcome);
      const { holder, split } = outcome;
      if (request.wait) resources.verifyWakeUps();
      splits = split ? splits + 1 : 0;
      const nextPoll = untilNextPoll(this.settings.pollInterval, holder.remaining);
      // After a split vote very soon, but not all at the same time.
      const backoff = splits > 0 ? FIRST_BACKOFF * 2 ** splits * Math.random() : Infinity;
      return { holder, retryIn: Math.min(nextPoll, backoff) };
    };
    const first = await attempt();
    return request.wait && 'retryIn' in first
      ? waitLoop(request, resources.wakeUps, attempt, first)
      : toAcquireResult(first);
  }

  abandon(key: string, owner: string): Promise<void> {
    return this.opened.use(({ locks }) => locks.abandon(key, owner));
  }

  renew(requests: readonly RenewRequest[]): Promise<RenewOutcome[]> {
    return this.opened.use(({ locks }) =>
      inChunks(requests, RENEWALS_PER_SCRIPT, async (chunk) => {
        const { start, outcomes } = await locks.renew(leasesOf(chunk));
        chunk.forEach(({ hold, ttl }, index) => {
          if (!(hold instanceof LeaseHold) || outcomes[index] === 'lost') return;
          const deadline = leaseDeadline(start, ttl);
          // Some nodes may have shortened the lease, though too few have said so.
          hold.validUntil = outcomes[index] === 'renewed' ? deadline : Math.min(hold.validUntil, deadline);
        });
        return outcomes;
      }),
    );
  }

  async transfer(request: TransferRequest): Promise<StoreHold | undefined> {
    const resources = this.opened.get();
    const grant = await resources.locks.transfer(request);
    return grant && this.#holdOf(resources, request.key, request.owner, grant);
  }

  #holdOf(resources: RedlockResources, key: string, owner: string, grant: QuorumGrant): StoreHold {
    const release = (): Promise<boolean> => this.#release(resources, key, owner, grant);
    return new LeaseHold(key, owner, undefined, grant.validUntil, { release });
  }

  /**
   * Lets other processes go first after a release: one that asks for the key again would always be ahead of those that have yet to
   * be notified, and a busy process would keep the key to itself.
   */
  async #release(resources: RedlockResources, key: string, owner: string, grant: QuorumGrant): Promise<boolean> {
    const start = systemClock.now();
    const own = resources.wakeUps.listensFor(key) ? 1 : 0;
    const released = resources.locks.release(key, owner, grant);
    const giveWay = async (): Promise<void> => {
      const others = await released.then(
        ({ listeners }) => listeners - own,
        () => 0,
      );
      if (others > 0) await pause(SHORTEST_TURN + 2 * (systemClock.now() - start));
      if (this.#turns.get(key) === turn) this.#turns.delete(key);
    };
    const turn = giveWay();
    this.#turns.set(key, turn);
    return (await released).had;
  }
}

/** How long nodes are waited for that are late when a majority is there, in ms. */
const PATIENCE = 500;
const ONE_NODE =
  'there is one node, which is no quorum. Use this only while some instances still lock with the redlock package; then use redisStore.';

/** Everything that exists from a successful open() to close(). */
class RedlockResources implements ClientResources {
  /** Of one node alone, and of nodes that take no part yet. */
  warnings: readonly string[] = [];
  readonly locks: RedlockLocks;
  readonly wakeUps: RedlockWakeUps;

  private constructor(
    private readonly nodes: readonly RedlockNode[],
    private readonly settings: RedlockSettings,
    names: RedlockNames,
  ) {
    this.locks = new RedlockLocks(nodes, settings.nodeTimeout);
    const subscribers = nodes.map(({ subscriber }) => subscriber);
    this.wakeUps = new RedlockWakeUps(subscribers, Math.floor(nodes.length / 2) + 1, (key) => names.channel(key));
  }

  /** Connects to a majority and tries everything out; leaves nothing behind when that fails. */
  static async open(
    settings: RedlockSettings,
    { signal, onRetry }: Opening,
    warn: (warning: string) => void,
  ): Promise<RedlockResources> {
    const { sources, prefix, nodeTimeout, pollInterval, connectTimeout } = settings;
    const names = new RedlockNames(prefix);
    const clientSettings = { place: PLACE, connectTimeout };
    const drivers = await Promise.all(sources.map((source) => driverFor(source, 'shared', clientSettings)));
    const nodeSettings = { names, nodeTimeout, pollInterval, seen: new Map<string, RedlockNode>() };
    const nodes = drivers.map((driver) => new RedlockNode(driver, nodeSettings));
    const resources = new RedlockResources(nodes, settings, names);
    try {
      await unlessAborted(resources.#connect(onRetry), signal);
      for (const { subscriber } of nodes) subscriber.report(warn);
      return resources;
    } catch (error) {
      await resources.close(new LockUnavailableError('the redlock store could not be opened', { cause: error }));
      throw error;
    }
  }

  get address(): string {
    return this.nodes.map(({ address }) => address).join(', ');
  }

  /** Looks now and then whether messages arrive, while somebody waits for one. */
  verifyWakeUps(): void {
    for (const { subscriber } of this.nodes) void subscriber.verify();
  }

  async close(reason: LockUnavailableError): Promise<void> {
    this.wakeUps.close(reason);
    for (const node of this.nodes) node.close(reason);
    await Promise.all(this.nodes.map((node) => node.disconnect(this.settings.nodeTimeout)));
  }

  async #connect(onRetry: Opening['onRetry']): Promise<void> {
    const started = this.nodes.map((node) => node.start(this.settings.connectTimeout, onRetry));
    const quorum = await poll(this.nodes, {
      ask: (_, index) => started[index] as Promise<void>,
      decided: ({ answered, failures }) => answered || failures.some(({ permanent }) => permanent),
    });
    if (quorum.answered) await within(Promise.allSettled(started), PATIENCE, 'connecting').catch(() => undefined);
    const wrong = quorum.failures.find(({ permanent }) => permanent);
    if (wrong) throw wrong.cause;
    if (!quorum.answered) throw noQuorum(quorum);
    const spare = quorum.replies.length - quorum.majority;
    if (this.nodes.length === 1) this.warnings = [ONE_NODE];
    else
      this.warnings = this.nodes.flatMap(({ link }, index) => {
        const vote = quorum.votes[index];
        if (vote && 'reply' in vote) return [];
        const { message } = vote?.cause ?? link.trouble ?? link.error('was not ready in time');
        return (
          `a node takes no part: ${message}. ${quorum.replies.length} of ${this.nodes.length} nodes vote, of which ` +
          `${spare === 0 ? 'none' : spare} may fail. It is looked at again when it is asked for a vote.`
        );
      });
  }
}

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
} from '../../core/contract/index.js';
import { ClientStore } from '../redis-client/client.store.js';
import { inChunks } from '../../utils/in-chunks.js';
import { LeaseHold, leasesOf } from '../shared/lease.hold.js';
import { answered, untilNextPoll, waitLoop, type Refusal } from '../shared/wait-loop.js';
import { pause, type QuorumGrant } from './redlock.locks.js';
import type { RedlockSettings } from './redlock.options.js';
import { RedlockResources } from './redlock.resources.js';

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
      if (outcome.won) {
        const release = (): Promise<boolean> => this.#release(resources, key, owner, outcome);
        return new LeaseHold(key, owner, undefined, outcome.validUntil, { release });
      }
      const { holder, split } = outcome;
      if (request.wait) resources.verifyWakeUps();
      splits = split ? splits + 1 : 0;
      const nextPoll = untilNextPoll(this.settings.pollInterval, holder.remaining);
      // After a split vote very soon, but not all at the same time.
      const backoff = splits > 0 ? FIRST_BACKOFF * 2 ** splits * Math.random() : Infinity;
      return { holder, retryIn: Math.min(nextPoll, backoff) };
    };
    const first = await attempt();
    return request.wait && 'retryIn' in first ? waitLoop(request, resources.wakeUps, attempt, first) : answered(first);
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

import {
  leaseDeadline,
  systemClock,
  type AcquireRequest,
  type HolderInfo,
  type RenewOutcome,
  type StoreInspection,
  type TransferRequest,
} from '../../../core/contract/index.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { sleep } from '../../../utils/clock.js';
import { NodeFailure, type RedlockNode, type VoteCall } from './redlock-node.js';
import { broadcast, contention, holderSeen, noQuorum, type NodeCall, type QuorumCall } from './redlock-quorum.js';
import type { VoteReply, WithdrawReply } from './redlock-scripts.js';

/** The longest pause of a split vote's leader, while the others withdraw. */
const MAX_SPLIT_PAUSE_MS = 256;

const NO_VOTE: WithdrawReply = { had: false, listeners: 0 };

export interface QuorumGrant {
  readonly won: true;
  readonly round: number;
  readonly validUntil: number;
  /** The rounds of voting. Absent after a transfer or a renewal, when any node may have a vote. */
  quorums?: readonly QuorumCall<VoteReply>[] | undefined;
}

type Outcome = QuorumGrant | { readonly won: false; readonly holder: HolderInfo; readonly split: boolean };

interface VoteRenewal extends VoteCall {
  readonly round: number;
}

interface Holder {
  /** The nodes that may have a retaken vote that does not count yet. */
  readonly unconfirmed: Set<RedlockNode>;
  isRetaking: boolean;
}

/**
 * The Redlock algorithm. A *vote* is the lock's key on one node, and an owner holds the lock while it has a majority of
 * the votes. Operations go to all nodes in parallel, and reject if too few reply.
 *
 * @see https://redis.io/docs/latest/develop/use/patterns/distributed-locks/
 */
export class RedlockLocks {
  /**
   * Stored with new votes. It grows after an unconfirmed withdrawal, which may still arrive and must not delete a later
   * vote of the same owner.
   */
  #round = 0;
  readonly #retakes: Retakes;

  constructor(
    private readonly nodes: readonly RedlockNode[],
    private readonly nodeTimeout: number,
  ) {
    this.#retakes = new Retakes(nodes, nodeTimeout);
  }

  /**
   * Wins a majority, or withdraws its votes. After a split vote, the leading owner retries while the others withdraw.
   */
  async acquire(call: AcquireRequest): Promise<Outcome> {
    const { ttl, key, owner } = call;
    const quorums: QuorumCall<VoteReply>[] = [];
    for (;;) {
      const round = this.#round;
      const start = systemClock.now();
      const quorum = await this.#elect(call, round);
      quorums.push(quorum);
      const won = quorum.count(({ granted }) => granted) >= quorum.majority;
      const validUntil = leaseDeadline(start, ttl);
      if (won && validUntil > systemClock.now()) return { won, round, validUntil, quorums };
      const { holder, split, leads } = contention(quorum, owner);
      // No jitter, because a split has only one leader. The delay's limit also limits the rounds.
      const delay = 2 ** quorums.length;
      if (!won && quorum.hasQuorum && leads && delay <= Math.min(MAX_SPLIT_PAUSE_MS, this.nodeTimeout / 2)) {
        await sleep(systemClock, delay, { keepAlive: false });
        continue;
      }
      await this.#withdraw(key, owner, round, () => true, quorums);
      if (won)
        throw new LockStoreError(`a majority of the nodes took longer than the ttl (${ttl} ms) to reply. Increase ttl`);
      if (!quorum.hasQuorum) throw noQuorum(quorum);
      return { won, holder, split };
    }
  }

  async release(key: string, owner: string, { round, quorums }: QuorumGrant): Promise<WithdrawReply> {
    const decided = (votes: QuorumCall<WithdrawReply>): boolean => votes.majorityMatches(had) !== undefined;
    const quorum = await this.#withdraw(key, owner, round, decided, quorums);
    const held = quorum.majorityMatches(had);
    if (held === undefined) throw noQuorum(quorum);
    return { had: held, listeners: Math.max(...quorum.replies.map(({ listeners }) => listeners)) };
  }

  /** Resolves once a majority has confirmed. The other nodes are retried in the background. */
  async abandon(key: string, owner: string): Promise<void> {
    const quorum = await this.#withdraw(key, owner, this.#round, ({ hasQuorum }) => hasQuorum);
    if (!quorum.hasQuorum) throw noQuorum(quorum);
  }

  /** Each node moves its vote once, so two transfers cannot both reach a majority. */
  async transfer(request: TransferRequest): Promise<QuorumGrant | undefined> {
    const round = this.#round;
    const validUntil = leaseDeadline(systemClock.now(), request.ttl);
    const unconfirmed = this.#retakes.end(request.from);
    const quorum = await broadcast(this.nodes, {
      request: async (node) => {
        if (!unconfirmed?.has(node)) return node.transfer(request, round);
        await node.withdraw(request.key, request.from, round);
        return false;
      },
      decided: (votes) => votes.majorityMatches(Boolean) !== undefined,
      awaitAll: true,
    });
    const won = quorum.majorityMatches(Boolean);
    if (won === undefined) throw noQuorum(quorum);
    return won ? { won, round, validUntil } : undefined;
  }

  /** Renews leases, and retakes their missing votes in the background. `error` explains unknown outcomes. */
  async renew(calls: readonly VoteRenewal[]): Promise<{ start: number; outcomes: RenewOutcome[]; error: unknown }> {
    const start = systemClock.now();
    const outcomes = (quorum: QuorumCall<boolean[]>): RenewOutcome[] =>
      calls.map((_, index) => {
        const renewed = quorum.majorityMatches((reply) => reply[index] === true);
        if (renewed === undefined) return 'unknown';
        return renewed ? 'renewed' : 'lost';
      });
    const replies = this.nodes.map(async (node) => {
      const extended = await node.renew(calls);
      return calls.map(({ owner }, index) => extended[index] === true && this.#retakes.counts(owner, node));
    });
    const voted = broadcast(this.nodes, {
      request: (_, index) => replies[index] as Promise<boolean[]>,
      decided: (votes) => votes.hasQuorum && !outcomes(votes).includes('unknown'),
    });
    const decision = voted.then(outcomes);
    // A restarted node replies after the decision, because it has to load the script.
    const all = Promise.all([decision, ...replies.map((reply) => reply.catch(() => undefined))]);
    calls.forEach((call, index) => {
      const missing = all.then(([decided, ...extended]) =>
        decided[index] === 'renewed' ? this.nodes.filter((_, node) => extended[node]?.[index] === false) : [],
      );
      void this.#retakes.after(call, missing);
    });
    const decided = await decision;
    return { start, outcomes: decided, error: decided.includes('unknown') ? noQuorum(await voted) : undefined };
  }

  async inspect(key: string): Promise<StoreInspection | undefined> {
    const quorum = await broadcast(this.nodes, {
      request: (node) => node.inspect(key),
      decided: (votes) => {
        const seen = holderSeen(votes)?.owner;
        return votes.count((vote) => vote?.owner === seen) >= votes.majority;
      },
    });
    if (!quorum.hasQuorum) throw noQuorum(quorum);
    return holderSeen(quorum);
  }

  /** Also deletes the votes of a minority. Returns whether the key may have had such a holder. */
  async forceRelease(key: string, owner?: string): Promise<boolean> {
    const quorum = await broadcast(this.nodes, {
      request: (node) => node.clear(key, owner),
      decided: ({ hasQuorum }) => hasQuorum,
      awaitAll: true,
    });
    if (!quorum.hasQuorum) throw noQuorum(quorum);
    return quorum.count(had) > 0 && quorum.majorityMatches(had) !== false;
  }

  #elect(call: AcquireRequest, round: number): Promise<QuorumCall<VoteReply>> {
    const timeout = Math.min(this.nodeTimeout, call.ttl);
    return broadcast(this.nodes, {
      request: (node, _, wanted) => node.vote(call, round, timeout, () => wanted() && !call.signal.aborted),
      decided: (quorum) => {
        const votes = quorum.count(({ granted }) => granted);
        return votes >= quorum.majority || (votes + quorum.pending < quorum.majority && quorum.hasQuorum);
      },
    });
  }

  /** Withdraws an owner's votes up to `round`, even unconfirmed ones. Skips the nodes that `quorums` rules out. */
  async #withdraw(
    key: string,
    owner: string,
    round: number,
    decided: NodeCall<WithdrawReply>['decided'],
    quorums?: readonly QuorumCall<VoteReply>[],
  ): Promise<QuorumCall<WithdrawReply>> {
    this.#retakes.end(owner);
    const quorum = await broadcast(this.nodes, {
      request: (node, index) =>
        quorums && !mayHaveVoted(quorums, index) ? Promise.resolve(NO_VOTE) : node.withdraw(key, owner, round),
      decided,
      awaitAll: true,
    });
    if (quorum.unknown > 0) this.#round = Math.max(this.#round, round + 1);
    return quorum;
  }
}

/**
 * Restores the votes that holders lack, so that a lock survives when nodes lose their data one at a time.
 *
 * A request can arrive after its lock has ended. A retaken vote therefore counts only once the holder's other votes
 * have been seen to be a majority *after* it was granted. The votes that count have thus been a majority without
 * interruption, and an ended lock is never revived.
 */
class Retakes {
  /** The holders that are being renewed or have an unconfirmed vote. */
  readonly #holders = new Map<string, Holder>();

  constructor(
    private readonly nodes: readonly RedlockNode[],
    private readonly nodeTimeout: number,
  ) {}

  counts(owner: string, node: RedlockNode): boolean {
    return this.#holders.get(owner)?.unconfirmed.has(node) !== true;
  }

  /** Retakes the `missing` votes, unless the lock has ended. Must be called when the renewal starts. Never rejects. */
  async after(renewal: VoteRenewal, missing: Promise<readonly RedlockNode[]>): Promise<void> {
    const { owner } = renewal;
    const holder = this.#holders.getOrInsert(owner, { unconfirmed: new Set(), isRetaking: false });
    if (holder.isRetaking) return;
    holder.isRetaking = true;
    await Promise.allSettled((await missing).map((node) => this.#retake(renewal, holder, node)));
    holder.isRetaking = false;
    if (holder.unconfirmed.size === 0 && this.#holders.get(owner) === holder) this.#holders.delete(owner);
  }

  /** Cancels an owner's retakes. Returns the nodes whose vote does not count. */
  end(owner: string): ReadonlySet<RedlockNode> | undefined {
    const holder = this.#holders.get(owner);
    this.#holders.delete(owner);
    return holder?.unconfirmed;
  }

  /** After a refusal or a failure, the next renewal tries again. */
  async #retake(renewal: VoteRenewal, holder: Holder, node: RedlockNode): Promise<void> {
    const { key, owner, round } = renewal;
    const { unconfirmed } = holder;
    const isHeld = (): boolean => this.#holders.get(owner) === holder;
    if (!isHeld()) return;
    unconfirmed.add(node);
    const { granted } = await node.vote(renewal, round, this.nodeTimeout, isHeld);
    if (!granted) return;
    const quorum = await broadcast(this.nodes, {
      request: async (other) => !unconfirmed.has(other) && (await other.inspect(key))?.owner === owner,
      decided: (votes) => votes.majorityMatches(Boolean) !== undefined,
    });
    if (quorum.majorityMatches(Boolean)) unconfirmed.delete(node);
  }
}

/** Whether a node has granted a vote, or may still do so. A later reply overrides earlier outcomes. */
function mayHaveVoted(quorums: readonly QuorumCall<VoteReply>[], index: number): boolean {
  let may = false;
  for (const { votes } of quorums) {
    const vote = votes[index];
    if (vote === undefined) may = true;
    else if (vote instanceof NodeFailure) may ||= vote.sent;
    else may = vote.reply.granted;
  }
  return may;
}

function had(withdrawal: WithdrawReply): boolean {
  return withdrawal.had;
}

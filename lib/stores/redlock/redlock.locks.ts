import {
  leaseDeadline,
  systemClock,
  type HolderInfo,
  type RenewOutcome,
  type StoreInspection,
  type TransferRequest,
} from '../../core/contract/index.js';
import { LockUnavailableError } from '../../core/errors/index.js';
import type { Lease } from '../shared/lease.hold.js';
import { NodeFailure } from './node.link.js';
import { poll, type NodeCall, type QuorumCall } from './quorum-call.js';
import type { RedlockNode, VoteCall } from './redlock.node.js';
import type { VoteReply, WithdrawReply } from './redlock.scripts.js';
import { contention, holderSeen, noQuorum } from './redlock.verdict.js';

/** A majority of the votes. */
export interface QuorumGrant {
  readonly won: true;
  readonly round: number;
  readonly validUntil: number;
  /** The rounds of voting, including late replies. Absent after a transfer, when any node may have a vote. */
  readonly quorums?: readonly QuorumCall<VoteReply>[];
}

export type Outcome = QuorumGrant | { readonly won: false; readonly holder: HolderInfo; readonly split: boolean };

/** The leader of a split vote doubles its pause between rounds up to this, and up to half of `nodeTimeout`, while the others withdraw. */
const MAX_SPLIT_PAUSE_MS = 256;

const NO_VOTE: WithdrawReply = { had: false, listeners: 0 };

const had = (withdrawal: WithdrawReply): boolean => withdrawal.had;

/**
 * The quorum: each operation as one question to all nodes at once, decided by a majority of answers.
 *
 * @see https://redis.io/docs/latest/develop/use/patterns/distributed-locks/
 */
export class RedlockLocks {
  /**
   * What the next votes belong to. A withdrawal without an answer may still arrive, at any time: it does not take votes of a
   * later round.
   */
  #round = 0;

  constructor(
    private readonly nodes: readonly RedlockNode[],
    /** ms. */
    private readonly nodeTimeout: number,
  ) {}

  /**
   * Wins a majority of the votes for the whole lease time, or takes back whatever it has got.
   *
   * One round, unless the vote is split and nobody is known to have won: the owner that leads then asks again while the others withdraw.
   *
   * @throws LockUnavailableError when too few nodes answered, or answered too late
   */
  async acquire(call: VoteCall): Promise<Outcome> {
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
      const delay = 2 ** quorums.length;
      if (!won && quorum.answered && leads && delay <= Math.min(MAX_SPLIT_PAUSE_MS, this.nodeTimeout / 2)) {
        await pause(delay);
        continue;
      }
      await this.#withdraw(key, owner, round, () => true, quorums);
      if (won) throw new LockUnavailableError(`a majority of the nodes took longer than the ttl (${ttl} ms) to answer`);
      if (!quorum.answered) throw noQuorum(quorum);
      return { won, holder, split };
    }
  }

  /**
   * Whether it was still the owner's, and how many processes listen for it.
   *
   * @throws LockUnavailableError when too few nodes answered
   */
  async release(key: string, owner: string, { round, quorums }: QuorumGrant): Promise<WithdrawReply> {
    const decided = (votes: QuorumCall<WithdrawReply>): boolean => votes.most(had) !== undefined;
    const quorum = await this.#withdraw(key, owner, round, decided, quorums);
    const held = quorum.most(had);
    if (held === undefined) throw noQuorum(quorum);
    return { had: held, listeners: Math.max(...quorum.replies.map(({ listeners }) => listeners)) };
  }

  /**
   * Resolves when so many nodes have no vote of the owner that the others are no quorum; those are asked again until they answer.
   *
   * @throws LockUnavailableError when fewer answered
   */
  async abandon(key: string, owner: string): Promise<void> {
    const quorum = await this.#withdraw(key, owner, this.#round, ({ answered }) => answered);
    if (!quorum.answered) throw noQuorum(quorum);
  }

  /**
   * Moves the votes of `from` to a new owner. Each node moves its vote once, so two transfers cannot both reach a majority.
   *
   * @returns `undefined` if `from` has no majority
   * @throws LockUnavailableError if too few nodes reply
   */
  async transfer(request: TransferRequest): Promise<QuorumGrant | undefined> {
    const round = this.#round;
    const validUntil = leaseDeadline(systemClock.now(), request.ttl);
    const quorum = await poll(this.nodes, {
      ask: (node) => node.transfer(request, round),
      decided: (votes) => votes.most(Boolean) !== undefined,
      thorough: true,
    });
    const won = quorum.most(Boolean);
    if (won === undefined) throw noQuorum(quorum);
    return won ? { won, round, validUntil } : undefined;
  }

  /** In the order of the calls, with the start of the request, from which the leases count. */
  async renew(calls: readonly Lease[]): Promise<{ start: number; outcomes: RenewOutcome[] }> {
    const start = systemClock.now();
    const outcomes = (quorum: QuorumCall<boolean[]>): RenewOutcome[] =>
      calls.map((_, index) => {
        const renewed = quorum.most((reply) => reply[index] === true);
        if (renewed === undefined) return 'unknown';
        return renewed ? 'renewed' : 'lost';
      });
    const quorum = await poll(this.nodes, {
      ask: (node) => node.renew(calls),
      decided: (votes) => votes.answered && !outcomes(votes).includes('unknown'),
    });
    return { start, outcomes: outcomes(quorum) };
  }

  /** @throws LockUnavailableError when too few nodes answered */
  async inspect(key: string): Promise<StoreInspection | undefined> {
    const quorum = await poll(this.nodes, {
      ask: (node) => node.look(key),
      decided: (votes) => {
        const seen = holderSeen(votes)?.owner;
        return votes.count((vote) => vote?.owner === seen) >= votes.majority;
      },
    });
    if (!quorum.answered) throw noQuorum(quorum);
    return holderSeen(quorum);
  }

  /**
   * Whether somebody may have held it. Votes that were no majority are taken away as well.
   *
   * @throws LockUnavailableError when somebody may hold it still
   */
  async forceRelease(key: string): Promise<boolean> {
    const quorum = await poll(this.nodes, {
      ask: (node) => node.clear(key),
      decided: ({ answered }) => answered,
      thorough: true,
    });
    if (!quorum.answered) throw noQuorum(quorum);
    return quorum.count(had) > 0 && quorum.most(had) !== false;
  }

  #elect(call: VoteCall, round: number): Promise<QuorumCall<VoteReply>> {
    const timeout = Math.min(this.nodeTimeout, call.ttl);
    return poll(this.nodes, {
      ask: (node, _, wanted) => node.vote(call, round, timeout, wanted),
      decided: (quorum) => {
        const votes = quorum.count(({ granted }) => granted);
        return votes >= quorum.majority || (votes + quorum.open < quorum.majority && quorum.answered);
      },
    });
  }

  /**
   * Takes all votes of a round back, also those that may have been given without an answer, or are given yet.
   *
   * @param quorums where these are given, nodes that cannot have voted in them are not asked
   */
  async #withdraw(
    key: string,
    owner: string,
    round: number,
    decided: NodeCall<WithdrawReply>['decided'],
    quorums?: readonly QuorumCall<VoteReply>[],
  ): Promise<QuorumCall<WithdrawReply>> {
    const quorum = await poll(this.nodes, {
      ask: (node, index) =>
        quorums && !mayHaveVoted(quorums, index) ? Promise.resolve(NO_VOTE) : node.withdraw(key, owner, round),
      decided,
      thorough: true,
    });
    if (quorum.unknown > 0) this.#round = Math.max(this.#round, round + 1);
    return quorum;
  }
}

/** Whether a node has, may have, or may yet get a vote of the owner's. The last that is known of it counts. */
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

export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => void systemClock.after(ms, resolve));
}

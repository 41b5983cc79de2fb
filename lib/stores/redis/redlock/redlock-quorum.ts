import type { HolderInfo, StoreInspection } from '../../../core/contract/index.js';
import { isRetryable, LockStoreError } from '../../../core/errors/index.js';
import { NodeFailure, type RedlockNode } from './redlock-node.js';
import type { SeenVote, VoteReply } from './redlock-scripts.js';

export interface NodeCall<T> {
  /** `wanted` returns `false` once the outcome is decided. */
  readonly request: (node: RedlockNode, index: number, wanted: () => boolean) => Promise<T>;
  /** Whether the replies so far decide the outcome. */
  readonly decided: (quorum: QuorumCall<T>) => boolean;
  /** Whether to wait for every responsive node even then. */
  readonly awaitAll?: boolean;
}

export interface Contention {
  readonly holder: HolderInfo;
  /** Whether no owner is known to have a majority. */
  readonly split: boolean;
  /** Whether this owner leads a split vote. The others reach the same conclusion and withdraw. */
  readonly leads: boolean;
}

/** The outcomes so far of one request to all nodes. */
export class QuorumCall<T> {
  /** By node; `undefined` while the request is in flight. */
  readonly votes: ({ readonly reply: T } | NodeFailure | undefined)[];

  constructor(readonly size: number) {
    this.votes = Array.from({ length: size }, () => undefined);
  }

  get majority(): number {
    return Math.floor(this.size / 2) + 1;
  }

  get replies(): T[] {
    return this.votes.flatMap((vote) => (vote !== undefined && 'reply' in vote ? [vote.reply] : []));
  }

  get failures(): NodeFailure[] {
    return this.votes.filter((vote) => vote instanceof NodeFailure);
  }

  get pending(): number {
    return this.votes.filter((vote) => vote === undefined).length;
  }

  get unknown(): number {
    return this.size - this.replies.length;
  }

  get hasQuorum(): boolean {
    return this.replies.length >= this.majority;
  }

  count(matches: (reply: T) => boolean): number {
    return this.replies.filter(matches).length;
  }

  /** Returns `undefined` if the result depends on nodes without a reply. */
  majorityMatches(matches: (reply: T) => boolean): boolean | undefined {
    const votes = this.count(matches);
    if (votes >= this.majority) return true;
    return votes + this.unknown < this.majority ? false : undefined;
  }
}

/** Sends a request to all nodes. Never rejects: failures are in the result. */
export function broadcast<T>(nodes: readonly RedlockNode[], call: NodeCall<T>): Promise<QuorumCall<T>> {
  const { request, decided, awaitAll = false } = call;
  const quorum = new QuorumCall<T>(nodes.length);
  const expected = new Set(awaitAll ? nodes.filter(({ isUp }) => isUp) : []);
  return new Promise((resolve) => {
    let isSettled = false;
    const wanted = (): boolean => !isSettled;
    nodes.forEach((node, index) => {
      const record = (vote: { readonly reply: T } | NodeFailure): void => {
        quorum.votes[index] = vote;
        expected.delete(node);
        if (isSettled || (quorum.pending > 0 && (expected.size > 0 || !decided(quorum)))) return;
        isSettled = true;
        resolve(quorum);
      };
      request(node, index, wanted).then(
        (reply) => record({ reply }),
        (error: unknown) => record(error instanceof NodeFailure ? error : new NodeFailure(error as Error, true)),
      );
    });
  });
}

export function contention(quorum: QuorumCall<VoteReply>, owner: string): Contention {
  const taken = quorum.replies.flatMap((reply) => (reply.granted ? [] : [reply.seen]));
  const own = quorum.replies.length - taken.length;
  const others = byOwner(taken);
  const [, first = []] = others[0] ?? [];
  // Silent nodes do not count for another owner, or all concurrent callers would give up while one is down.
  const split = first.length < quorum.majority;
  const leads = own > 0 && others.every(([other, { length }]) => own > length || (own === length && owner < other));
  // The time until enough votes have expired for a majority.
  const remaining = taken.map((vote) => vote.remaining).sort((a, b) => a - b)[quorum.majority - own - 1] ?? Infinity;
  const label = first[0]?.label;
  const holder = { ...(label ? { label } : {}), ...(remaining === Infinity ? {} : { remaining }) };
  return { holder, split, leads: split && leads };
}

/** Returns the owner that has, or may have, a majority. */
export function holderSeen(quorum: QuorumCall<SeenVote | undefined>): StoreInspection | undefined {
  const [first] = byOwner(quorum.replies.filter((vote) => vote !== undefined));
  if (first === undefined) return undefined;
  const [owner, votes] = first;
  if (votes.length + quorum.unknown < quorum.majority) return undefined;
  // The lock lasts until fewer than a majority of its votes remain.
  const remaining = votes.map((vote) => vote.remaining).sort((a, b) => b - a);
  const left = remaining[quorum.majority - 1] ?? remaining.at(-1) ?? Infinity;
  return { owner, label: votes[0]?.label, remaining: left === Infinity ? undefined : left };
}

/** Retryable unless permanent failures alone prevent a majority. */
export function noQuorum({ failures, size }: QuorumCall<unknown>): LockStoreError {
  const permanent = failures.filter(({ cause }) => !isRetryable(cause));
  const cause = (permanent[0] ?? failures[0])?.cause;
  return new LockStoreError(
    `no quorum: ${failures.length} of ${size} nodes did not reply` + (cause ? `; ${cause.message}` : ''),
    { cause, retryable: permanent.length <= (size - 1) / 2 },
  );
}

/** The owner with the most votes comes first. */
function byOwner(votes: readonly SeenVote[]): (readonly [string, readonly SeenVote[]])[] {
  return [...Map.groupBy(votes, ({ owner }) => owner)].sort(([, a], [, b]) => b.length - a.length);
}

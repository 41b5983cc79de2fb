import type { HolderInfo, StoreInspection } from '../../../core/contract/index.js';
import { LockStoreError } from '../../../core/errors/index.js';
import type { QuorumCall } from './quorum-call.js';
import type { SeenVote, VoteReply } from './redlock-scripts.js';

/** The reason why an owner did not get a majority of the votes. */
export interface Contention {
  readonly holder: HolderInfo;
  /** Whether no owner is known to have a majority, as when concurrent owners each get some of the votes. */
  readonly split: boolean;
  /** Whether this owner leads a split vote, and so retries. The other owners reach the same conclusion and withdraw. */
  readonly leads: boolean;
}

/** Analyzes the replies to a vote request that did not win a majority. */
export function contention(quorum: QuorumCall<VoteReply>, owner: string): Contention {
  const taken = quorum.replies.flatMap((reply) => (reply.granted ? [] : [reply.seen]));
  const own = quorum.replies.length - taken.length;
  const others = byOwner(taken);
  const [, first = []] = others[0] ?? [];
  // Nodes without a reply are not counted for another owner. Otherwise, concurrent callers would all give up while one node is down.
  const split = first.length < quorum.majority;
  const leads = own > 0 && others.every(([other, { length }]) => own > length || (own === length && owner < other));
  // The time until enough votes have expired for a majority, unless they are renewed or released first.
  const remaining = taken.map((vote) => vote.remaining).sort((a, b) => a - b)[quorum.majority - own - 1] ?? Infinity;
  const label = first[0]?.label;
  const holder = { ...(label ? { label } : {}), ...(remaining === Infinity ? {} : { remaining }) };
  return { holder, split, leads: split && leads };
}

/** Returns the owner that has, or may have, a majority of the votes; `undefined` if the replies rule that out. */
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

/** Creates the error for too few replies. It is retryable unless permanent failures alone prevent a majority. */
export function noQuorum({ failures, size }: QuorumCall<unknown>): LockStoreError {
  const permanent = failures.filter((failure) => failure.permanent);
  const cause = (permanent[0] ?? failures[0])?.cause;
  return new LockStoreError(
    `no quorum: ${failures.length} of ${size} nodes did not reply` + (cause ? `; ${cause.message}` : ''),
    { cause, retryable: permanent.length <= (size - 1) / 2 },
  );
}

/** Groups votes by owner, in descending order of their number. */
function byOwner(votes: readonly SeenVote[]): (readonly [string, readonly SeenVote[]])[] {
  const owners = new Map<string, SeenVote[]>();
  for (const vote of votes) owners.set(vote.owner, [...(owners.get(vote.owner) ?? []), vote]);
  return [...owners].sort(([, a], [, b]) => b.length - a.length);
}

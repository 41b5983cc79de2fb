import type { HolderInfo, StoreInspection } from '../../core/contract/index.js';
import { LockUnavailableError } from '../../core/errors/index.js';
import type { QuorumCall } from './quorum-call.js';
import type { SeenVote, VoteReply } from './redlock.scripts.js';

/** What keeps an owner from the key. */
export interface Contention {
  readonly holder: HolderInfo;
  /** Nobody has a majority, as far as is known: several came at once, and each got a part of the votes. */
  readonly split: boolean;
  /** Whether, of those, this owner is the one who goes on. The others see the same, and take their votes back. */
  readonly leads: boolean;
}

/** What votes without a majority say. */
export function contention(quorum: QuorumCall<VoteReply>, owner: string): Contention {
  const taken = quorum.replies.flatMap((reply) => (reply.granted ? [] : [reply.seen]));
  const own = quorum.replies.length - taken.length;
  const others = byOwner(taken);
  const [, first = []] = others[0] ?? [];
  // A node that does not answer may have voted for another. If that counted, callers that come at once would all give up while a node is down.
  const split = first.length < quorum.majority;
  const leads = own > 0 && others.every(([other, { length }]) => own > length || (own === length && owner < other));
  // When a majority could be free, unless something is renewed or released before.
  const remaining = taken.map((vote) => vote.remaining).sort((a, b) => a - b)[quorum.majority - own - 1] ?? Infinity;
  const label = first[0]?.label;
  const holder = { ...(label ? { label } : {}), ...(remaining === Infinity ? {} : { remaining }) };
  return { holder, split, leads: split && leads };
}

/** Who holds a key, as far as the nodes that answered know; `undefined` when they do not. */
export function holderSeen(quorum: QuorumCall<SeenVote | undefined>): StoreInspection | undefined {
  const [first] = byOwner(quorum.replies.filter((vote) => vote !== undefined));
  if (first === undefined) return undefined;
  const [owner, votes] = first;
  if (votes.length + quorum.unknown < quorum.majority) return undefined;
  // It is held for as long as a majority of the votes lasts.
  const remaining = votes.map((vote) => vote.remaining).sort((a, b) => b - a);
  const left = remaining[quorum.majority - 1] ?? remaining.at(-1) ?? Infinity;
  return { owner, label: votes[0]?.label, remaining: left === Infinity ? undefined : left };
}

/** Too few nodes have answered. */
export function noQuorum({ failures, size }: QuorumCall<unknown>): LockUnavailableError {
  const permanent = failures.filter((failure) => failure.permanent);
  const cause = (permanent[0] ?? failures[0])?.cause;
  return new LockUnavailableError(
    `no quorum: ${failures.length} of ${size} nodes did not answer` + (cause ? `; ${cause.message}` : ''),
    { cause, retryable: permanent.length <= (size - 1) / 2 },
  );
}

/** The owners with their votes, the one with most of them first. */
function byOwner(votes: readonly SeenVote[]): (readonly [string, readonly SeenVote[]])[] {
  const owners = new Map<string, SeenVote[]>();
  for (const vote of votes) owners.set(vote.owner, [...(owners.get(vote.owner) ?? []), vote]);
  return [...owners].sort(([, a], [, b]) => b.length - a.length);
}

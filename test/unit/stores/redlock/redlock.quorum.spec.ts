import { describe, expect, it } from '@jest/globals';
import { LockStoreError } from '../../../../lib/core/errors/index.js';
import { NodeFailure } from '../../../../lib/stores/redis/redlock/redlock-node.js';
import { contention, holderSeen, noQuorum, QuorumCall } from '../../../../lib/stores/redis/redlock/redlock-quorum.js';
import type { SeenVote, VoteReply } from '../../../../lib/stores/redis/redlock/redlock-scripts.js';

const me = 'a'.repeat(32);
const failed = (retryable = true) => new NodeFailure(new LockStoreError('away', { retryable }), true);
const granted: VoteReply = { granted: true };
const seen = (owner: string, remaining = 1_000, label?: string): SeenVote => ({ owner, label, remaining });
const refused = (owner: string, remaining?: number, label?: string): VoteReply => ({
  granted: false,
  seen: seen(owner, remaining, label),
});

function quorumOf<T>(...votes: (T | NodeFailure)[]): QuorumCall<T> {
  const quorum = new QuorumCall<T>(votes.length);
  votes.forEach((vote, index) => (quorum.votes[index] = vote instanceof NodeFailure ? vote : { reply: vote }));
  return quorum;
}

it.each([1, 2, 3, 4, 5, 6])('of %i nodes, only more than half are a majority', (size) => {
  for (let votes = 0; votes <= size; votes += 1) {
    const replies = Array.from({ length: size }, (_, node) => node < votes);
    expect(quorumOf(...replies).majorityMatches(Boolean)).toBe(votes > size / 2);
    expect(quorumOf(...replies.map((reply) => reply || failed())).hasQuorum).toBe(votes > size / 2);
  }
});

describe('a vote request without a majority', () => {
  it.each<[string, VoteReply[], boolean, boolean]>([
    ['another owner has a majority', [refused('b'), refused('b'), granted], false, false],
    ['three owners tie, and this one has the smallest token', [granted, refused('b'), refused('c')], true, true],
    ['three owners tie, and another has the smallest token', [granted, refused('0'), refused('b')], true, false],
    ['this owner has the most votes', [granted, granted, refused('b'), refused('c'), refused('d')], true, true],
    [
      'another owner has the most votes',
      [granted, refused('b'), refused('b'), refused('c'), refused('d')],
      true,
      false,
    ],
    ['this owner has no vote', [refused('b'), refused('c'), refused('d')], true, false],
  ])('determines the split and its leader when %s', (_, votes, split, leads) => {
    expect(contention(quorumOf(...votes), me)).toMatchObject({ split, leads });
  });

  it('counts as split while a node does not reply, although that node may complete another majority', () => {
    const [ours, theirs] = [refused('b'), refused('0')].map((vote) => quorumOf<VoteReply>(granted, vote, failed()));
    expect(contention(ours!, me)).toMatchObject({ split: true, leads: true });
    expect(contention(theirs!, me)).toMatchObject({ split: true, leads: false });
  });

  it('reports the holder, and when a majority could be free', () => {
    const votes = [refused('b', 500, 'host'), refused('b', 300, 'host'), refused('c', 100)];
    expect(contention(quorumOf(...votes), me).holder).toEqual({ label: 'host', remaining: 300 });
    expect(contention(quorumOf(granted, refused('b', 500), refused('c', 100)), me).holder).toEqual({ remaining: 100 });
    expect(contention(quorumOf(refused('b', Infinity), refused('b', Infinity), granted), me).holder).toEqual({});
  });
});

describe('inspecting a key', () => {
  it.each<[string, (SeenVote | undefined | NodeFailure)[], string | undefined]>([
    ['returns the owner that has a majority', [seen('b'), seen('b'), failed()], 'b'],
    ['returns an owner that may have a majority', [seen('b'), failed(), seen('c')], 'b'],
    ['returns nothing if no owner has a majority', [seen('b'), seen('c'), seen('d')], undefined],
  ])('%s', (_, votes, owner) => {
    expect(holderSeen(quorumOf(...votes))?.owner).toBe(owner);
  });

  it('reports the time until the holder loses its majority', () => {
    expect(holderSeen(quorumOf(seen('b', 900), seen('b', 300), seen('b', 500)))).toMatchObject({ remaining: 500 });
  });
});

describe('an outage', () => {
  it('is retryable unless a majority of the nodes is misconfigured', () => {
    expect(noQuorum(quorumOf(granted, failed(), failed(false))).retryable).toBe(true);
    expect(noQuorum(quorumOf(granted, failed(false), failed(false))).retryable).toBe(false);
    expect(noQuorum(quorumOf(granted, failed(), failed())).message).toBe('no quorum: 2 of 3 nodes did not reply; away');
  });
});

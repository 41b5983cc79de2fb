import { describe, expect, it } from '@jest/globals';
import { LockStoreError } from '../../../lib/core/errors/index.js';
import { NodeFailure, PendingWithdrawals } from '../../../lib/stores/redis/redlock/redlock-node.js';
import { contention, holderSeen, noQuorum, QuorumCall } from '../../../lib/stores/redis/redlock/redlock-quorum.js';
import {
  identityScript,
  inspectScript,
  RedlockNames,
  voteScript,
  type SeenVote,
  type VoteReply,
} from '../../../lib/stores/redis/redlock/redlock-scripts.js';
import { until } from '../../support/time.js';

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

describe('names and values', () => {
  it('match those of the redlock package when the prefix is empty', () => {
    const names = new RedlockNames('');
    expect([names.lock('a:b'), names.value(me, 0, 'host'), names.value(me, 2, 'host')]).toEqual(['a:b', me, `${me}:2`]);
  });

  it('include the prefix and the label when there is a prefix', () => {
    const names = new RedlockNames('lock');
    expect([names.lock('a:b'), names.value(me, 0, 'h:1'), names.value(me, 0, '')]).toEqual([
      'lock:a:b',
      `${me}:0:h:1`,
      me,
    ]);
  });

  it('are parsed from strings, buffers and values of other libraries', () => {
    const read = (value: unknown) => inspectScript.read([value, '12'], 1);
    expect(read(me)).toEqual({ owner: me, label: undefined, remaining: 12 });
    expect(read(`${me}:3`)).toEqual({ owner: me, label: undefined, remaining: 12 });
    expect(read(Buffer.from(`${me}:3:h:1`))).toEqual({ owner: me, label: 'h:1', remaining: 12 });
    expect(read('anything: at all')).toEqual({ owner: 'anything: at all', label: undefined, remaining: 12 });
    expect(inspectScript.read(null, 1)).toBeUndefined();
    expect(voteScript.read([0, -1, me], 1)).toEqual({
      granted: false,
      seen: { owner: me, label: undefined, remaining: Infinity },
    });
    expect(voteScript.read(['1'], 1)).toEqual({ granted: true });
    expect(identityScript.read('redis_version:7.0.15\r\nrun_id:abc123\r\ntcp_port:1\r\n', 0)).toBe('abc123');
  });
});

describe('pending withdrawals', () => {
  const withdrawal = (owner: string, round = 0) => ({ key: 'k', owner, round });

  it('are deduplicated by owner, and retried until the node confirms them', async () => {
    const sent: string[] = [];
    let away = true;
    const pending = new PendingWithdrawals(async ({ owner }) => {
      if (away) throw new Error('away');
      sent.push(owner);
    });
    for (const owner of ['a', 'b', 'a']) pending.enqueue(withdrawal(owner));
    expect(pending.size).toBe(2);
    await pending.flush();
    expect(sent).toEqual([]);
    away = false;
    await until(() => pending.size === 0);
    expect(sent.sort()).toEqual(['a', 'b']);
    pending.close();
  });

  it('are limited to 10,000', () => {
    const pending = new PendingWithdrawals(async () => undefined);
    for (let index = 0; index < 12_000; index += 1) pending.enqueue(withdrawal(`owner ${index}`));
    expect(pending.size).toBe(10_000);
    pending.close();
    expect(pending.size).toBe(0);
  });
});

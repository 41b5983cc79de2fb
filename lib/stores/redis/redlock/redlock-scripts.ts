import { batchOf } from '../client/redis-batches.js';
import { flagOf, integerOf, listOf, script, textOf } from '../client/redis-script.js';
import { publishing } from '../client/common-scripts.js';

export type VoteReply = { readonly granted: true } | { readonly granted: false; readonly seen: SeenVote };

export interface SeenVote {
  readonly owner: string;
  readonly label: string | undefined;
  /** In ms; `Infinity` without an expiry. */
  readonly remaining: number;
}

export interface WithdrawReply {
  /** Whether the owner had the vote. */
  readonly had: boolean;
  /** The processes that subscribe to the key's releases, including this one; 0 if unknown. */
  readonly listeners: number;
}

const VALUE = /^([0-9a-f]{32})(?::(\d+)(?::(.*))?)?$/s;

function seenVote(value: unknown, remaining: unknown): SeenVote {
  const text = textOf(value);
  // Another library may have written the key in any format. Its whole value then counts as the owner.
  const [, owner = text, , label] = VALUE.exec(text) ?? [];
  const left = integerOf(remaining);
  return { owner, label: label || undefined, remaining: left >= 0 ? left : Infinity };
}

const voteRound = `
local function vote_round(value)
  return tonumber(string.match(value, '^%x+:(%d+)')) or 0
end
`;

/**
 * Grants the node's vote if the key is free or already belongs to the owner.
 *
 * A delayed request from an earlier round does not replace a later vote, because the withdrawal of that earlier round
 * would then delete it.
 *
 * KEYS: 1 lock
 * ARGV: 1 owner · 2 round · 3 value to store, which begins with the owner · 4 ttl in ms
 * Returns: {1} if the vote is granted, otherwise {0, the remaining ms, the stored value}.
 */
export const voteScript = script(
  'vote',
  (reply): VoteReply => {
    const [granted, remaining, value] = listOf(reply, 1);
    return flagOf(granted) ? { granted: true } : { granted: false, seen: seenVote(value, remaining) };
  },
  voteRound,
  `
local value = redis.call('GET', KEYS[1])
if value and (string.sub(value, 1, 32) ~= ARGV[1] or vote_round(value) > tonumber(ARGV[2])) then
  return {0, redis.call('PTTL', KEYS[1]), value}
end
redis.call('SET', KEYS[1], ARGV[3], 'PX', ARGV[4])
return {1}
`,
);

/**
 * Gives one node's vote to a new owner, if the expected owner has it.
 *
 * KEYS: 1 lock
 * ARGV: 1 expected owner · 2 value to store, which begins with the new owner · 3 ttl in ms
 * Returns: 1 if the vote was transferred, otherwise 0.
 */
export const transferScript = script(
  'transfer',
  flagOf,
  `
local value = redis.call('GET', KEYS[1])
if not value or string.sub(value, 1, 32) ~= ARGV[1] then
  return 0
end
redis.call('SET', KEYS[1], ARGV[2], 'PX', ARGV[3])
return 1
`,
);

/** KEYS: 1 lock · Returns: {value, remaining ms}; nil if the key does not exist. */
export const inspectScript = script(
  'inspect',
  (reply): SeenVote | undefined => {
    if (reply === null) return undefined;
    const [value, remaining] = listOf(reply, 2);
    return seenVote(value, remaining);
  },
  `
local value = redis.call('GET', KEYS[1])
if not value then
  return nil
end
return {value, redis.call('PTTL', KEYS[1])}
`,
);

/**
 * Deletes an owner's vote unless it belongs to a later round, and notifies the waiters.
 *
 * KEYS: 1 lock
 * ARGV: 1 owner, or '' for any · 2 round · 3 the waiters' channel · 4 clustered
 * Returns: 1 plus the number of subscribers if the owner had the vote, otherwise 0.
 */
export const withdrawScript = script(
  'withdraw',
  (reply): WithdrawReply => {
    const number = integerOf(reply);
    return { had: number > 0, listeners: Math.max(0, number - 1) };
  },
  voteRound,
  publishing,
  `
local value = redis.pcall('GET', KEYS[1])
if type(value) == 'table' then
  -- A key of another type has no vote. After an error, the withdrawal would be retried for ever, ahead of others.
  return string.find(value.err, 'WRONGTYPE', 1, true) and 0 or value
end
local owner = value and string.sub(value, 1, 32)
if not value or ARGV[1] ~= '' and (owner ~= ARGV[1] or vote_round(value) > tonumber(ARGV[2])) then
  return 0
end
redis.call('DEL', KEYS[1])
return with_outbox(1 + (publish(ARGV[3], owner, ARGV[4]) or 0))
`,
);

/**
 * Looks for a vote as the scripts of `@sesamecare-oss/redlock` would. SELECT in a script does not affect the
 * connection.
 *
 * KEYS: 1 lock · ARGV: 1 database
 * Returns: 1 if the key exists there, otherwise 0.
 */
export const databaseScript = script(
  'database',
  flagOf,
  `
redis.pcall('SELECT', ARGV[1])
return redis.call('GET', KEYS[1]) and 1 or 0
`,
);

export const voteBatch = batchOf([voteScript, withdrawScript, inspectScript]);

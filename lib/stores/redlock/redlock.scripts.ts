import { flagOf, integerOf, listOf, textOf } from '../redis-client/redis.replies.js';
import { script } from '../redis-client/redis.script.js';

/** The physical names below one prefix, and the values that votes are stored as. */
export class RedlockNames {
  readonly #prefix: string;
  /** Without a prefix the names and values are those of the `redlock` package, and nothing else is written. */
  readonly plain: boolean;

  constructor(prefix: string) {
    this.plain = prefix === '';
    this.#prefix = this.plain ? '' : `${prefix}:`;
  }

  lock(key: string): string {
    return this.#prefix + key;
  }

  /** Where a release of the key is published. Clients do not add their `keyPrefix` to channels. */
  channel(key: string): string {
    return `${this.#prefix}released:${key}`;
  }

  /** What a vote is stored as. Everything but the owner is left out where it is not needed. */
  value(owner: string, round: number, label: string): string {
    if (!this.plain && label !== '') return `${owner}:${round}:${label}`;
    return round === 0 ? owner : `${owner}:${round}`;
  }
}

/** What one node says when it is asked for its vote. */
export type VoteReply = { readonly granted: true } | { readonly granted: false; readonly seen: SeenVote };

/** Whose vote a node has. */
export interface SeenVote {
  readonly owner: string;
  readonly label: string | undefined;
  /** ms until it ends; `Infinity` where it was set without an end. */
  readonly remaining: number;
}

/** What a withdrawal has found. */
export interface WithdrawReply {
  /** Whether the owner had the vote. */
  readonly had: boolean;
  /** How many processes listen for it, this one included. */
  readonly listeners: number;
}

const VALUE = /^([0-9a-f]{32})(?::(\d+)(?::(.*))?)?$/s;

function seenVote(value: unknown, remaining: unknown): SeenVote {
  const text = textOf(value);
  // Others may have written anything.
  const [, owner = text, , label] = VALUE.exec(text) ?? [];
  const left = integerOf(remaining);
  return { owner, label: label || undefined, remaining: left >= 0 ? left : Infinity };
}

/** The round in which a vote was given, 0 where the value does not say: `owner`, `owner:round` or `owner:round:label`. */
const voteRound = `
local function vote_round(value)
  return tonumber(string.match(value, '^%x+:(%d+)')) or 0
end
`;

/**
 * Asks one node for its vote, or for the one it has given already.
 *
 * A vote that was asked for in an earlier round and comes late never replaces a later one: it would be
 * withdrawn together with its own round.
 *
 * KEYS: 1 lock
 * ARGV: 1 owner · 2 round · 3 value to store, which begins with the owner · 4 ttl in ms
 * Returns: {1} when the owner has the vote; {0, the holder's remaining ms, the value} when somebody else has it.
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

/**
 * Who has a node's vote. Reads only.
 *
 * KEYS: 1 lock
 * Returns: {value, remaining ms}; nil when nobody has it.
 */
export const lookScript = script(
  'look',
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
 * Takes an owner's vote back, unless it is of a later round than the one that is meant, and notifies those who wait.
 *
 * KEYS: 1 lock
 * ARGV: 1 owner, or '' for any · 2 round · 3 channel on which those listen who wait for the lock
 * Returns: 1 and the number of those when the owner had the vote, otherwise 0.
 */
export const withdrawScript = script(
  'withdraw',
  (reply): WithdrawReply => {
    const number = integerOf(reply);
    return { had: number > 0, listeners: Math.max(0, number - 1) };
  },
  voteRound,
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
return 1 + redis.call('PUBLISH', ARGV[3], owner)
`,
);

/** Which server this is: its run id from INFO; `undefined` behind a proxy that has none. Also the probe of a silent node: it touches no key. */
export const identityScript = script(
  'identity',
  (reply) => /^run_id:(\w+)/m.exec(textOf(reply))?.[1],
  `return redis.call('INFO', 'server')`,
);

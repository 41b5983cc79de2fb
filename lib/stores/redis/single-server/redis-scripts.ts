import type { HolderInfo, StoreInspection } from '../../../core/contract/index.js';
import { batchOf } from '../client/redis-batches.js';
import { flagOf, integerOf, listOf, textOf } from '../client/redis-replies.js';
import { script } from '../client/redis-script.js';
import { grantNext } from './redis-queue.js';
import { serverTime } from './server-time.js';

/**
 * Generates a fencing token with a hybrid clock: the server's time in µs, or the last token plus one if that is larger.
 * Tokens always increase while the counter exists, and do not restart at 1 after a data loss. All keys depend on the
 * counter, so an invalid value is treated as a lost counter instead of an error.
 *
 * Needs `serverTime`. Returns the token as a string and as a number, because Lua would format a number of this size with an exponent.
 */
export const nextFence = `
local function next_fence(counter)
  local time = server_time()
  local text = time[1] .. (#time[2] == 6 and time[2] or string.sub('00000' .. time[2], -6))
  local stored = redis.pcall('GET', counter)
  if type(stored) == 'table' and not string.find(stored.err, 'WRONGTYPE', 1, true) then
    -- Raises the error.
    redis.call('GET', counter)
  end
  local fence, last = text + 0, tonumber(stored) or 0
  if last >= fence and last < 2 ^ 53 - 1 then
    fence = last + 1
    text = string.format('%.0f', fence)
  end
  redis.call('SET', counter, text)
  return text, fence
end
`;

/** Tokens are timestamps in µs. A smaller number, such as `1` or `0`, must be the reply to another command. */
const MIN_FENCE = 1_000_000;

function fenceOf(reply: unknown): bigint {
  const fence = integerOf(reply);
  if (fence >= MIN_FENCE) return BigInt(fence);
  throw new Error(`${fence} is not a fencing token`);
}

export function acquireReply(reply: unknown): AcquireReply {
  if (!Array.isArray(reply)) return fenceOf(reply);
  const [won, second, third, ahead = 0] = listOf(reply, 3);
  if (flagOf(won)) throw new Error('a refusal must begin with 0');
  const [remaining, label] = [integerOf(second), textOf(third)];
  return { holder: { ...(label ? { label } : {}), ...(remaining >= 0 ? { remaining } : {}) }, ahead: integerOf(ahead) };
}

/** The fencing token if the lock was granted, otherwise the current holder and the number of earlier waiters. */
export type AcquireReply = bigint | { readonly holder: HolderInfo; readonly ahead: number };

export const isGranted = (reply: AcquireReply): reply is bigint => typeof reply === 'bigint';

/**
 * Takes the lock, claims a reservation, recovers an earlier grant whose reply was lost, or joins the queue.
 *
 * KEYS: 1 lock · 2 queue · 3 fence counter
 * ARGV: 1 `owner:queue settings` · 2 ttl in ms · 3 label · 4 present only if the caller does not wait
 * Returns: the fencing token if granted (a number, which is the cheapest reply to parse); otherwise {0, the holder's
 * remaining ms, the holder's label, the number of earlier waiters if the caller waits}.
 */
const acquireBody = `
local me = string.sub(ARGV[1], 1, 32)
-- A caller that does not wait reads first, so that a refusal writes nothing.
local taken = ARGV[4] and redis.call('GET', KEYS[1])
if not taken and redis.call('LLEN', KEYS[2]) == 0 then
  local text, fence = next_fence(KEYS[3])
  if redis.call('SET', KEYS[1], me .. ':' .. text .. ':' .. ARGV[3], 'NX', 'PX', ARGV[2]) then
    return fence
  end
end
${grantNext}
local settings = string.sub(ARGV[1], 34)
local value = taken or redis.call('GET', KEYS[1])
local owner = value and string.sub(value, 1, 32) or grant_next(KEYS[1], KEYS[2], settings, me)
if not owner or owner == me then
  local fence = value and string.match(value, '^%x+:([1-9]%d*):') or next_fence(KEYS[3])
  redis.call('SET', KEYS[1], me .. ':' .. fence .. ':' .. ARGV[3], 'PX', ARGV[2])
  return with_outbox(tonumber(fence))
end

local ahead = not ARGV[4] and enqueue(KEYS[2], settings, me, '') or nil
return with_outbox({0, redis.call('PTTL', KEYS[1]), value and string.match(value, '^%x+:%d+:(.*)$') or '', ahead})
`;
export const acquireScript = script('acquire', acquireReply, serverTime, nextFence, acquireBody);

/**
 * Leaves the queue. If the owner holds the lock, passes it to the next waiter or deletes it.
 *
 * KEYS: 1 lock · 2 queue
 * ARGV: 1 `owner:queue settings` · 2 the required prefix of the lock's value. Default: `owner:`. Use `owner:0:` to
 * release only a reservation, or '' to release any owner's lock.
 * Returns: 1 if the owner held the lock, 2 if it is held in a shared mode, otherwise 0.
 */
export const releaseScript = script(
  'release',
  (reply): boolean | 'several' => (integerOf(reply) === 2 ? 'several' : flagOf(reply)),
  `
local value = redis.call('GET', KEYS[1])
local expected = ARGV[2] or string.sub(ARGV[1], 1, 33)
local mine = value and string.sub(value, 1, #expected) == expected
local queued = redis.call('LLEN', KEYS[2]) > 0
if mine and not queued and value ~= '*' then
  redis.call('DEL', KEYS[1])
  return 1
end
`,
  serverTime,
  grantNext,
  `
local settings = string.sub(ARGV[1], 34)
if queued then
  dequeue(KEYS[2], string.sub(ARGV[1], 1, 32))
end
if value == '*' then
  return 2
end
if value and not mine then
  return 0
end
local granted = queued and grant_next(KEYS[1], KEYS[2], settings)
if mine and not granted then
  redis.call('DEL', KEYS[1])
end
return with_outbox(mine and 1 or 0)
`,
);

/** Runs acquisitions and releases. Only the first fencing token is read from the server's clock; later ones increment it. */
export const lockBatch = batchOf([acquireScript, releaseScript], {
  before: `${serverTime}${nextFence}
local draw_fence, counter, first, last = next_fence
next_fence = function(key)
  if last then
    last = last + 1
  else
    counter, first = key, select(2, draw_fence(key))
    last = first
  end
  return string.format('%.0f', last), last
end`,
  sourceOf: (member) => (member === acquireScript ? acquireBody : member.source),
  after: `
if last ~= first then
  redis.call('SET', counter, string.format('%.0f', last))
end`,
});

/**
 * Gives the lock to a new owner, if the expected owner has it.
 *
 * KEYS: 1 lock · 2 fence counter
 * ARGV: 1 expected owner · 2 new owner · 3 ttl in ms · 4 label
 * Returns: the new fencing token; nil if the expected owner does not hold the lock.
 */
export const transferScript = script(
  'transfer',
  (reply) => (reply === null ? undefined : fenceOf(reply)),
  serverTime,
  nextFence,
  `
local value = redis.call('GET', KEYS[1])
if not value or string.sub(value, 1, 33) ~= ARGV[1] .. ':' then
  return nil
end
-- At maxmemory, Redis refuses SET only as the first write of a script.
redis.call('PEXPIRE', KEYS[1], ARGV[3])
local text, fence = next_fence(KEYS[2])
redis.call('SET', KEYS[1], ARGV[2] .. ':' .. text .. ':' .. ARGV[4], 'PX', ARGV[3])
return fence
`,
);

const VALUE = /^([0-9a-f]{32}):(\d+):(.*)$/s;

function inspectReply(reply: unknown): StoreInspection | 'several' | undefined {
  if (reply === null) return undefined;
  const [value, second, waiters, seconds, micros] = listOf(reply, 5);
  if (textOf(value) === '*') return 'several';
  const remaining = integerOf(second);
  const common = { remaining: remaining >= 0 ? remaining : undefined, waiters: integerOf(waiters) };
  const parsed = VALUE.exec(textOf(value));
  // The key was overwritten with a foreign value.
  if (!parsed) return { owner: textOf(value), ...common };
  const [, owner = '', fence = '0', label = ''] = parsed;
  // The lock is reserved, but its owner has not claimed it yet.
  if (fence === '0') return { owner, ...common };
  const now = integerOf(seconds) * 1_000_000 + integerOf(micros);
  return {
    owner,
    label: label || undefined,
    // A token is the time of its grant, unless the server's clock has been set back.
    age: Math.max(0, (now - Number(fence)) / 1_000),
    fence: BigInt(fence),
    ...common,
  };
}

/**
 * Reads the holder of a lock. It does not write.
 *
 * KEYS: 1 lock · 2 queue
 * Returns: {value, remaining ms, queue length, server time in seconds, µs}, or nil if the lock is free.
 */
export const inspectScript = script(
  'inspect',
  inspectReply,
  serverTime,
  `
local value = redis.call('GET', KEYS[1])
if not value then
  return nil
end
local remaining = redis.call('PTTL', KEYS[1])
local waiters = redis.call('LLEN', KEYS[2])
local time = server_time()
return {value, remaining, waiters, time[1], time[2]}
`,
);

import type { HolderInfo, StoreHolder, StoreInspection } from '../../../core/contract/index.js';
import { batchOf } from '../client/redis-batches.js';
import { flagOf, flagsOf, integerOf, listOf, script, textOf, type RedisScript } from '../client/redis-script.js';
import {
  admission,
  countWaiters,
  lockValue,
  nextFence,
  serverTime,
  sharedHolders,
  waiterQueue,
} from './script-includes.js';

// Exclusive locks. Lua creates each function at every run, so these scripts include the queue only where they need it.

/** Tokens are timestamps in µs, so a small number must be the reply to another command. */
const MIN_FENCE = 1_000_000;

function fenceOf(reply: unknown): bigint {
  const fence = integerOf(reply);
  if (fence >= MIN_FENCE) return BigInt(fence);
  throw new Error(`${fence} is not a fencing token`);
}

export function acquireReply(reply: unknown): AcquireReply {
  if (!Array.isArray(reply)) return fenceOf(reply);
  const [won, second, third, ahead = 0, owner] = listOf(reply, 3);
  if (flagOf(won)) throw new Error('a refusal must begin with 0');
  const [remaining, label] = [integerOf(second), textOf(third)];
  const holder = { ...(label ? { label } : {}), ...(remaining >= 0 ? { remaining } : {}) };
  return { holder: owner === undefined ? holder : { ...holder, owner: textOf(owner) }, ahead: integerOf(ahead) };
}

/** The fencing token, or the current holder and the number of earlier waiters. */
export type AcquireReply = bigint | { readonly holder: HolderInfo; readonly ahead: number };

export const isGranted = (reply: AcquireReply): reply is bigint => typeof reply === 'bigint';

/**
 * Takes the lock, confirms a reservation, recovers an earlier grant whose reply was lost, or joins the queue.
 *
 * KEYS: 1 lock · 2 queue · 3 fence counter
 * ARGV: 1 owner · 2 ttl in ms · 3 label · 4 queue settings · 5 present only if the caller does not wait
 * Returns: the fencing token if granted (a number, which is the cheapest reply to parse); otherwise {0, the holder's
 * remaining ms, the holder's label, the number of earlier waiters, the exclusive holder's owner token}.
 */
const acquireBody = `
local me, ttl, label, settings, waits = ARGV[1], ARGV[2], ARGV[3], ARGV[4], not ARGV[5]
-- A caller that does not wait reads first, so that a refusal writes nothing.
local value = not waits and redis.call('GET', KEYS[1])
if not value and redis.call('LLEN', KEYS[2]) == 0 then
  local text, fence = next_fence(KEYS[3])
  if redis.call('SET', KEYS[1], format_lock(me, text, label), 'NX', 'PX', ttl) then
    return fence
  end
end
${admission}${waiterQueue}
local queue, caller = queue_of(KEYS[1], KEYS[2], settings), {owner = me, limit = EXCLUSIVE}
value = value or redis.call('GET', KEYS[1])
local owner, fence, holder_label = parse_lock(value)
if owner == me or (not value and grant_next(queue, vacant(), caller)) then
  if not fence or fence == RESERVED then
    fence = next_fence(KEYS[3])
  end
  redis.call('SET', KEYS[1], format_lock(me, fence, label), 'PX', ttl)
  return with_outbox(tonumber(fence))
end

local ahead = waits and enqueue(queue, caller) or 0
return with_outbox({0, redis.call('PTTL', KEYS[1]), holder_label or '', ahead, owner})
`;
export const acquireScript = script('acquire', acquireReply, serverTime, nextFence, lockValue, acquireBody);

/**
 * Leaves the queue. If the owner holds the lock, deletes it and admits the next waiters.
 *
 * KEYS: 1 lock · 2 queue
 * ARGV: 1 owner · 2 queue settings · 3 the required prefix of the lock's value. Default: `owner:`. Use `owner:0:` to
 * release only a reservation, or '' to release any owner's lock.
 * Returns: 1 if the owner held the lock, 2 if it is held in a shared mode, otherwise 0.
 */
const releaseBody = `
local me, settings, prefix = ARGV[1], ARGV[2], ARGV[3] or ARGV[1] .. ':'
local value = redis.call('GET', KEYS[1])
local has_waiters = redis.call('LLEN', KEYS[2]) > 0
local reply = 0
if value == SHARED then
  reply = 2
elseif value and string.sub(value, 1, #prefix) == prefix then
  redis.call('DEL', KEYS[1])
  reply, value = 1, nil
end
if not has_waiters then
  return reply
end
${serverTime}${admission}${waiterQueue}
local queue = queue_of(KEYS[1], KEYS[2], settings)
dequeue(queue, me)
if not value then
  grant_next(queue, vacant())
end
return with_outbox(reply)
`;
export const releaseScript = script(
  'release',
  (reply): boolean | 'shared' => (integerOf(reply) === 2 ? 'shared' : flagOf(reply)),
  lockValue,
  releaseBody,
);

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
  lockValue,
  `
local from, to, ttl, label = ARGV[1], ARGV[2], ARGV[3], ARGV[4]
if parse_lock(redis.call('GET', KEYS[1])) ~= from then
  return nil
end
-- At maxmemory, Redis refuses SET only as the first write of a script.
redis.call('PEXPIRE', KEYS[1], ttl)
local text, fence = next_fence(KEYS[2])
redis.call('SET', KEYS[1], format_lock(to, text, label), 'PX', ttl)
return fence
`,
);

const VALUE = /^([0-9a-f]{32}):(\d+):(.*)$/s;

function inspectReply(reply: unknown): StoreInspection | 'shared' | undefined {
  if (reply === null) return undefined;
  const [value, second, waiters, seconds, micros] = listOf(reply, 5);
  if (textOf(value) === '*') return 'shared';
  const remaining = integerOf(second);
  const common = { remaining: remaining >= 0 ? remaining : undefined, waiters: integerOf(waiters) };
  const parsed = VALUE.exec(textOf(value));
  // The key was overwritten with a foreign value.
  if (!parsed) return { owner: textOf(value), ...common };
  const [, owner = '', fence = '0', label = ''] = parsed;
  // The lock is reserved, but its owner has not confirmed it yet.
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
 * Returns: {value, remaining ms, live waiters, server time in seconds, µs}, or nil if the lock is free.
 */
const inspectBody = `
local value = redis.call('GET', KEYS[1])
if not value then
  return nil
end
local remaining = redis.call('PTTL', KEYS[1])
local time = server_time()
${countWaiters}
return {value, remaining, count_waiters(KEYS[2], time), time[1], time[2]}
`;
export const inspectScript = script('inspect', inspectReply, serverTime, inspectBody);

/** The scripts without the functions that a batch defines once. */
const BATCHED_BODIES = new Map<RedisScript, string>([
  [acquireScript, acquireBody],
  [releaseScript, releaseBody],
  [inspectScript, inspectBody],
]);

/** Only the first fencing token of a batch is read from the server's clock. Later ones increment it. */
export const lockBatch = batchOf([...BATCHED_BODIES.keys()], {
  before: `${serverTime}${nextFence}${lockValue}
local read_fence = next_fence
local counter, first_fence, last_fence
next_fence = function(key)
  if last_fence then
    last_fence = last_fence + 1
  else
    counter, first_fence = key, select(2, read_fence(key))
    last_fence = first_fence
  end
  return string.format('%.0f', last_fence), last_fence
end`,
  sourceOf: (member) => BATCHED_BODIES.get(member) ?? member.source,
  after: `
if last_fence ~= first_fence then
  redis.call('SET', counter, string.format('%.0f', last_fence))
end`,
});

// Shared locks and permits.

/**
 * Joins the holders, recovers an earlier grant whose reply was lost, or joins the queue.
 *
 * KEYS: 1 lock · 2 queue · 3 fence counter · 4 holders
 * ARGV: 1 owner · 2 ttl in ms · 3 label · 4 queue settings · 5 whether to queue: 1 or '' · 6 limit
 * Returns: the same replies as the acquire script.
 */
export const joinScript = script(
  'join',
  acquireReply,
  serverTime,
  nextFence,
  lockValue,
  admission,
  sharedHolders,
  waiterQueue,
  `
local me, ttl, label, settings, waits, limit = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5] ~= '', tonumber(ARGV[6])
local queue, caller, now = queue_of(KEYS[1], KEYS[2], settings), {owner = me, limit = limit}, now_ms()
local value = redis.call('GET', KEYS[1])
local is_exclusive = value and value ~= SHARED
local others, own = read_holders(KEYS[4], now, {[me] = true})
local mine = own[me]
-- Callers that waited before this one go first.
if mine or (not is_exclusive and has_room(others, limit) and grant_next(queue, others, caller)) then
  local holder = {expiry = now + ttl, limit = limit, fence = mine and mine.fence or next_fence(KEYS[3]), label = label}
  redis.call('HSET', KEYS[4], me, format_holder(holder))
  keep_shared(KEYS[1], KEYS[4], math.max(others.last_expiry, holder.expiry) - now)
  return with_outbox(tonumber(holder.fence))
end

local ahead = waits and enqueue(queue, caller) or nil
if is_exclusive then
  local _, _, holder_label = parse_lock(value)
  return {0, redis.call('PTTL', KEYS[1]), holder_label or '', ahead}
end
-- A permit may become free when the first lease ends.
local remaining = others.first_expiry and others.first_expiry - now or redis.call('PTTL', KEYS[1])
return with_outbox({0, remaining, others.label, ahead})
`,
);

/**
 * Leaves the queue and the holders, and admits the next waiters.
 *
 * KEYS: 1 lock · 2 queue · 3 holders
 * ARGV: 1 owner, or '' for all holders · 2 queue settings · 3 whether to leave only the queue: 1 or ''
 * Returns: 1 if the owner was a holder, otherwise 0.
 */
export const leaveScript = script(
  'leave',
  flagOf,
  serverTime,
  lockValue,
  admission,
  sharedHolders,
  waiterQueue,
  `
local me, settings, only_queue = ARGV[1], ARGV[2], ARGV[3] ~= ''
local queue, now = queue_of(KEYS[1], KEYS[2], settings), now_ms()
dequeue(queue, me)
local others, own = read_holders(KEYS[3], now, {[me] = true})
local mine = own[me]
local held = mine ~= nil
if me == '' then
  held, others = others.count > 0, vacant()
  redis.call('DEL', KEYS[3])
elseif mine and only_queue then
  return 1
elseif mine then
  redis.call('HDEL', KEYS[3], me)
end

local value = redis.call('GET', KEYS[1])
if not value or value == SHARED then
  if others.count > 0 then
    keep_shared(KEYS[1], KEYS[3], others.last_expiry - now)
  else
    redis.call('DEL', KEYS[1])
  end
  grant_next(queue, others)
end
return with_outbox(held and 1 or 0)
`,
);

/**
 * Extends the leases of holders. Never creates one. It reads the holders of each key once, for all of its leases.
 *
 * KEYS: the lock and the holder hash of each lease
 * ARGV: the owner and the ttl in ms of each lease
 * Returns: for each lease, 1 if it was extended, otherwise 0.
 */
export const renewSharedScript = script(
  'renew shared',
  (reply, keys) => flagsOf(reply, keys / 2),
  serverTime,
  lockValue,
  admission,
  sharedHolders,
  `
local now = now_ms()

-- Takes the ttl of each owner. Returns the renewed entries by owner.
local function renew(lock, hash, ttls)
  local others, own = read_holders(hash, now, ttls)
  if not next(own) or redis.call('GET', lock) ~= SHARED then
    return {}
  end
  local last_expiry = others.last_expiry
  for owner, holder in pairs(own) do
    holder.expiry = now + ttls[owner]
    last_expiry = math.max(last_expiry, holder.expiry)
  end
  keep_shared(lock, hash, last_expiry - now)
  for owner, holder in pairs(own) do
    redis.call('HSET', hash, owner, format_holder(holder))
  end
  return own
end

local ttls = {}
for i = 1, #KEYS, 2 do
  ttls[KEYS[i]] = ttls[KEYS[i]] or {}
  ttls[KEYS[i]][ARGV[i]] = ARGV[i + 1]
end

local renewed, outcomes = {}, {}
for i = 1, #KEYS, 2 do
  local lock = KEYS[i]
  if not renewed[lock] then
    local ok, result = pcall(renew, lock, KEYS[i + 1], ttls[lock])
    if not ok then
      local message = type(result) == 'table' and result.err or result
      -- A key that was overwritten with another type loses only its own leases.
      if not string.find(message, 'WRONGTYPE', 1, true) then
        return {err = message}
      end
    end
    renewed[lock] = ok and result or {}
  end
  table.insert(outcomes, renewed[lock][ARGV[i]] and 1 or 0)
end
return outcomes
`,
);

/**
 * Reads all holders of a key. It does not write.
 *
 * KEYS: 1 holders · 2 queue
 * Returns: {server time in seconds, µs, live waiters, owner, entry, owner, entry, …}.
 */
export const inspectSharedScript = script(
  'inspect shared',
  (reply): StoreInspection | undefined => {
    const [seconds, micros, waiters, ...entries] = listOf(reply, 3);
    const now = integerOf(seconds) * 1_000 + integerOf(micros) / 1_000;
    const limits: number[] = [];
    const holders: StoreHolder[] = [];
    for (let index = 0; index + 1 < entries.length; index += 2) {
      const owner = textOf(entries[index]);
      const [known, expiry = '', limit = '1', fence = '', label = ''] =
        /^(\d+):(\d+):(\d+):(.*)$/s.exec(textOf(entries[index + 1])) ?? [];
      const remaining = Number(expiry) - now;
      if (known && remaining <= 0) continue;
      limits.push(Number(limit) || Infinity);
      const age = Math.max(0, now - Number(fence) / 1_000);
      holders.push(known ? { owner, label: label || undefined, age, remaining, fence: BigInt(fence) } : {});
    }
    holders.sort((a, b) => ((a.fence ?? 0n) < (b.fence ?? 0n) ? -1 : 1));
    return holders[0] && { ...holders[0], waiters: integerOf(waiters), holders, limit: Math.min(...limits) };
  },
  serverTime,
  countWaiters,
  `
local time = server_time()
local found = redis.call('HGETALL', KEYS[1])
table.insert(found, 1, count_waiters(KEYS[2], time))
table.insert(found, 1, time[2])
table.insert(found, 1, time[1])
return found
`,
);

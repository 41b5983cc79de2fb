import type { HolderInfo, StoreHolder, StoreInspection } from '../../../core/contract/index.js';
import { batchOf } from '../client/redis-batches.js';
import {
  clusteredArgument,
  flagOf,
  flagsOf,
  integerOf,
  listOf,
  publishing,
  script,
  textOf,
  wholeMs,
} from '../client/redis-script.js';

/** The channel ID of a waiter that polls, because notifications do not reach its process. */
export const NO_CHANNEL = '0'.repeat(32);

/**
 * The settings that only a contended key needs. They are sent as one argument, which keeps the uncontended path cheap.
 */
interface QueueSettings {
  /** The ID of this process's wake-up channel, or {@link NO_CHANNEL}. */
  readonly channelId: string;
  /** The lifetime of a reservation, in ms. */
  readonly reservationTtl: number;
  /** The time after which a waiter's entry expires if it does not poll, in ms. */
  readonly queueTtl: number;
  /** Whether the server enforces hash slots. */
  readonly clustered: boolean;
  /** The prefix of the wake-up channels. */
  readonly wake: string;
}

export function queueArgument(settings: QueueSettings): string {
  const { channelId, reservationTtl, queueTtl, wake } = settings;
  return [channelId, wholeMs(reservationTtl), wholeMs(queueTtl), clusteredArgument(settings), wake].join(':');
}

// Lua functions that the scripts share.

/**
 * server_time() returns the server's clock as TIME does: {seconds, µs}, as strings. now_ms() returns it in ms.
 *
 * ElastiCache Serverless has refused TIME in scripts. The clock is then read with a resolution of 1 ms, as the
 * difference between the expiry of a key and its remaining time. That needs Redis 7.
 */
const serverTime = `
local function server_time()
  local time = redis.pcall('TIME')
  if not time.err then
    return time
  end
  for _, key in ipairs(KEYS) do
    local expiry = redis.pcall('PEXPIRETIME', key)
    local is_missing = expiry == -2
    if is_missing then
      redis.call('SET', key, '', 'PX', 60000)
      expiry = redis.call('PEXPIRETIME', key)
    end
    local remaining = type(expiry) == 'number' and redis.call('PTTL', key) or 0
    if is_missing then
      redis.call('DEL', key)
    end
    if remaining > 0 then
      local now = string.format('%.0f', expiry - remaining)
      return {string.sub(now, 1, -4), string.sub(now, -3) .. '000'}
    end
  end
  -- Raises the refusal.
  return redis.call('TIME')
end

local function now_ms()
  local time = server_time()
  return time[1] * 1000 + math.floor(time[2] / 1000)
end
`;

/**
 * Needs `serverTime`. A script that calls grant_next() must return its reply through with_outbox().
 *
 * settings_of(text): channel id, reservation ttl, queue ttl, clustered, prefix of the wake-up channels
 *
 * An entry is `owner:channel id:expiry in ms`. That of a shared lock or a permit continues with
 * `:limit:reservation expiry`.
 *
 * enqueue(queue, settings, me, suffix): appends a waiter, or renews its entry. Returns the number of entries ahead of
 * it.
 *
 * dequeue(queue, me): removes a waiter
 *
 * grant_next(lock, queue, settings, me, holders, least, my_limit)
 *
 * Admits as many waiters from the front of the queue as can hold the key together. The lock must be free, in the
 * process of being released by the caller, or held by `holders` owners whose smallest limit is `least`. Limit 0 means
 * unlimited.
 * - An exclusive waiter, `owner:channel id`, is popped and woken. The lock is reserved for it for the reservation ttl.
 * - A shared waiter, `owner:channel id:limit:reserved until`, is woken and stays in the queue until its own script call
 *   joins the holders. Until its reservation expires it counts as a holder, so those behind it need not wait for it to
 *   join.
 * - `me`, if given, is admitted if it fits at its position, or at the end if it is not queued. The caller then takes
 *   the lock.
 * - A waiter whose process is no longer subscribed (PUBLISH reaches nobody) is dropped. That is unknown in a cluster,
 *   for a waiter that polls, and if PUBLISH is refused. A dead waiter then delays the queue until its reservation
 *   expires, unless its entry has expired.
 *
 * An unsubscribed waiter that does not fit may only have lost its connection. It keeps its position, but others may
 * pass it.
 *
 * Returns `me` if it is admitted, otherwise the first admitted owner, otherwise nil.
 */
const queueHelpers = `${publishing}
local function settings_of(text)
  return string.match(text, '^(%x+):(%d+):(%d+):(%d):(.*)$')
end

local function expiry_of(entry)
  return tonumber(string.sub(entry, 67, 79))
end

-- An entry changes while it is queued, so it is found by its owner.
local function find_entry(queue, me)
  for index, entry in ipairs(redis.call('LRANGE', queue, 0, -1)) do
    if string.sub(entry, 1, 32) == me then
      return entry, index - 1
    end
  end
end

local function enqueue(queue, settings, me, suffix)
  local channel_id, _, queue_ttl = settings_of(settings)
  local waiter = me .. ':' .. channel_id
  local entry, index = find_entry(queue, me)
  local now = now_ms()
  local renewed = string.format('%s:%013.0f', waiter, now + queue_ttl)
  if not entry then
    index = redis.call('RPUSH', queue, renewed .. suffix) - 1
  elseif string.sub(entry, 1, 65) ~= waiter or expiry_of(entry) < now + queue_ttl * 0.7 then
    redis.call('LSET', queue, index, renewed .. string.sub(entry, 80))
  end
  if redis.call('PTTL', queue) < tonumber(queue_ttl) then
    redis.call('PEXPIRE', queue, queue_ttl)
  end
  return index
end

local function dequeue(queue, me)
  local entry = find_entry(queue, me)
  if entry then
    redis.call('LREM', queue, 1, entry)
  end
end

local function has_room(holders, least, limit)
  if holders == 0 or limit == 0 or least == 0 then
    return holders == 0 or limit == least
  end
  return holders < limit and holders < least
end

local function grant_next(lock, queue, settings, me, holders, least, my_limit)
  local count = holders or 0
  least, my_limit = least or 0, my_limit or 1
  local my_channel_id, reservation_ttl, queue_ttl, clustered, wake = settings_of(settings)
  local granted, blocked, now, last_reserved
  local kept = {}

  local function admit(limit)
    count = count + 1
    if limit > 0 and (least == 0 or limit < least) then
      least = limit
    end
  end

  -- Returns false only if the waiter's process is known to be unsubscribed.
  local function notify(channel_id, message)
    if channel_id == '${NO_CHANNEL}' then
      return true
    end
    local receivers = publish(wake .. channel_id, message, clustered)
    -- The outbox is likely to be delivered, unless this process has no notifications either.
    if not receivers and (clustered == '0' or my_channel_id == '${NO_CHANNEL}') then
      -- The waiter expects a message, so its reservation must outlast a poll interval, which is a fifth of the queue ttl.
      reservation_ttl = math.max(reservation_ttl, math.ceil(queue_ttl / 3))
    end
    -- In a cluster, the count covers only one node.
    return clustered == '1' or receivers ~= 0
  end

  -- LPOP counts as a write even if the queue is empty, and after a write a script may exceed maxmemory.
  local has_waiters = redis.call('LLEN', queue) > 0
  local entry = has_waiters and redis.call('LPOP', queue)
  while entry do
    local owner, channel_id = string.sub(entry, 1, 32), string.sub(entry, 34, 65)
    local limit_text, reserved_text = string.match(entry, '^%x+:%x+:%d+:(%d+):(%d+)$')
    local limit, reserved_until = tonumber(limit_text or 1), tonumber(reserved_text or 0)
    now = now or now_ms()
    if owner ~= me and math.max(expiry_of(entry), reserved_until) <= now then
      -- Its process has stopped polling.
    elseif not has_room(count, least, limit) then
      kept[#kept + 1] = entry
      -- An empty message wakes nobody.
      blocked = owner == me or clustered == '1' or notify(channel_id, '')
    elseif owner == me then
      granted = me
      admit(limit)
      -- The waiters that fit behind a reservation were woken together with it.
      blocked = limit == 1 or reserved_until > now
    elseif reserved_until == 0 or reserved_until > now then
      if reserved_until > 0 or notify(channel_id, owner .. ':' .. lock) then
        granted = granted or owner
        admit(limit)
        if limit == 1 then
          redis.call('SET', lock, owner .. ':0:', 'PX', reservation_ttl)
          blocked = true
        else
          reserved_until = reserved_until > 0 and reserved_until or now + reservation_ttl
          last_reserved = math.max(last_reserved or 0, reserved_until)
          kept[#kept + 1] = string.format('%s:%s:%.0f', string.sub(entry, 1, 79), limit_text, reserved_until)
        end
      end
    end
    entry = not blocked and redis.call('LPOP', queue)
  end

  for i = #kept, 1, -1 do
    redis.call('LPUSH', queue, kept[i])
  end
  -- Redis deletes an empty list, so the recreated one needs its expiry again.
  if #kept > 0 and redis.call('PTTL', queue) < 0 then
    redis.call('PEXPIRE', queue, queue_ttl)
  end
  if last_reserved and not holders then
    redis.call('SET', lock, '*', 'PX', last_reserved - now)
  end
  if me and not blocked and has_room(count, least, my_limit) then
    return me
  end
  return granted
end
`;

/**
 * Issues a fencing token with a hybrid clock: the server's time in µs, or the last token plus one if that is larger.
 * Tokens always increase while the counter exists, and do not restart at 1 after a data loss. All keys depend on the
 * counter, so an invalid value is treated as a lost counter instead of an error.
 *
 * Needs `serverTime`. Returns the token as a string and as a number, because Lua would format a number of this size
 * with an exponent.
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

/**
 * Lua helpers for shared locks and permits, which follow the admission rule of `LockMode`. The lock's value is `*`,
 * which the exclusive scripts treat as another owner, and it expires with the last lease. A hash maps each holder to
 * `expiry:limit:fence:label`. The expiry is server time in ms, and limit 0 means unlimited.
 *
 * read_holders(hash, now, me) returns a summary of the live holders other than `me` (count, smallest limit, first and
 * last expiry, one label), and the entry of `me`. It removes expired and malformed entries.
 *
 * At `maxmemory`, Redis refuses SET and HSET only as the first write of a script. Renewal and release must work then,
 * so they write with PEXPIRE first.
 *
 * Each script reads all holders, so its cost grows with their number.
 */
const holderHelpers = `
local function read_holders(hash, now, me)
  local others = { count = 0, least = 0, first = nil, last = now, label = '' }
  local mine
  local all = redis.call('HGETALL', hash)
  for i = 1, #all, 2 do
    local expiry, limit, fence, label = string.match(all[i + 1], '^(%d+):(%d+):(%d+):(.*)$')
    expiry, limit = tonumber(expiry), tonumber(limit)
    if not expiry or expiry <= now then
      redis.call('HDEL', hash, all[i])
    elseif all[i] == me then
      mine = { fence = fence, limit = limit, label = label }
    else
      others.count = others.count + 1
      others.label = label
      if limit > 0 and (others.least == 0 or limit < others.least) then
        others.least = limit
      end
      others.first = math.min(others.first or expiry, expiry)
      others.last = math.max(others.last, expiry)
    end
  end
  return others, mine
end

local function keep(lock, hash, now, last)
  local left = string.format('%.0f', last - now)
  redis.call('PEXPIRE', hash, left)
  redis.call('SET', lock, '*', 'PX', left)
end
`;

// Exclusive locks.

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
 * Takes the lock, confirms a reservation, recovers an earlier grant whose reply was lost, or joins the queue.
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
${queueHelpers}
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
  (reply): boolean | 'shared' => (integerOf(reply) === 2 ? 'shared' : flagOf(reply)),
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
  queueHelpers,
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

/**
 * Runs acquisitions and releases. Only the first fencing token is read from the server's clock; later ones increment
 * it.
 */
export const lockBatch = batchOf([acquireScript, releaseScript], {
  before: `${serverTime}${nextFence}
local read_fence, counter, first, last = next_fence
next_fence = function(key)
  if last then
    last = last + 1
  else
    counter, first = key, select(2, read_fence(key))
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
  queueHelpers,
  nextFence,
  holderHelpers,
  `
local me, limit, now = ARGV[1], tonumber(ARGV[6]), now_ms()
local value = redis.call('GET', KEYS[1])
local others, mine = read_holders(KEYS[4], now, me)
local free = mine
if not mine and (not value or value == '*') and has_room(others.count, others.least, limit) then
  -- Callers that waited before this one go first.
  free = grant_next(KEYS[1], KEYS[2], ARGV[4], me, others.count > 0 and others.count, others.least, limit) == me
end

if free then
  local fence = mine and mine.fence or next_fence(KEYS[3])
  local expiry = now + ARGV[2]
  redis.call('HSET', KEYS[4], me, string.format('%.0f:%d:%s:%s', expiry, limit, fence, ARGV[3]))
  keep(KEYS[1], KEYS[4], now, math.max(others.last, expiry))
  return with_outbox(tonumber(fence))
end

local ahead = ARGV[5] ~= '' and enqueue(KEYS[2], ARGV[4], me, ':' .. ARGV[6] .. ':0') or nil
if value and value ~= '*' then
  return {0, redis.call('PTTL', KEYS[1]), string.match(value, '^%x+:%d+:(.*)$') or '', ahead}
end
-- A permit may become free when the first lease ends.
return with_outbox({0, others.first and others.first - now or redis.call('PTTL', KEYS[1]), others.label, ahead})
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
  queueHelpers,
  holderHelpers,
  `
local me, now = ARGV[1], now_ms()
dequeue(KEYS[2], me)
local others, mine = read_holders(KEYS[3], now, me)
local held = mine ~= nil
if me == '' then
  held = others.count > 0
  redis.call('DEL', KEYS[3])
  others = { count = 0, least = 0, last = now }
elseif mine and ARGV[3] == '' then
  redis.call('HDEL', KEYS[3], me)
elseif mine then
  return 1
end

local value = redis.call('GET', KEYS[1])
if not value or value == '*' then
  local granted = grant_next(KEYS[1], KEYS[2], ARGV[2], nil, others.count > 0 and others.count, others.least)
  if others.count > 0 then
    keep(KEYS[1], KEYS[3], now, others.last)
  elseif not granted then
    redis.call('DEL', KEYS[1])
  end
end
return with_outbox(held and 1 or 0)
`,
);

/**
 * Extends the leases of holders. Never creates one.
 *
 * KEYS: the lock and the holder hash of each lease
 * ARGV: the owner and the ttl in ms of each lease
 * Returns: for each lease, 1 if it was extended, otherwise 0.
 */
export const renewSharedScript = script(
  'renew shared',
  (reply, keys) => flagsOf(reply, keys / 2),
  serverTime,
  holderHelpers,
  `
local now = now_ms()

local function renew(lock, hash, me, ttl)
  local others, mine = read_holders(hash, now, me)
  if not mine or redis.call('GET', lock) ~= '*' then
    return 0
  end
  local expiry = now + ttl
  keep(lock, hash, now, math.max(others.last, expiry))
  redis.call('HSET', hash, me, string.format('%.0f:%d:%s:%s', expiry, mine.limit, mine.fence, mine.label))
  return 1
end

local outcomes = {}
for i = 1, #KEYS / 2 do
  local ok, outcome = pcall(renew, KEYS[2 * i - 1], KEYS[2 * i], ARGV[2 * i - 1], ARGV[2 * i])
  if not ok then
    local message = type(outcome) == 'table' and outcome.err or outcome
    -- A key that was overwritten with another type loses only its own leases.
    if not string.find(message, 'WRONGTYPE', 1, true) then
      return {err = message}
    end
  end
  outcomes[i] = ok and outcome or 0
end
return outcomes
`,
);

/**
 * Reads all holders of a key. It does not write.
 *
 * KEYS: 1 holders · 2 queue
 * Returns: {server time in seconds, µs, queue length, owner, entry, owner, entry, …}.
 */
export const inspectSharedScript = script(
  'inspect shared',
  (reply): StoreInspection | undefined => {
    const [seconds, micros, waiters, ...entries] = listOf(reply, 3);
    const now = integerOf(seconds) * 1_000 + integerOf(micros) / 1_000;
    const limits: number[] = [];
    const holders: StoreHolder[] = [];
    for (let index = 0; index + 1 < entries.length; index += 2) {
      const [, expiry = '', limit = '', fence = '', label = ''] =
        /^(\d+):(\d+):(\d+):(.*)$/s.exec(textOf(entries[index + 1])) ?? [];
      const remaining = Number(expiry) - now;
      if (remaining <= 0) continue;
      limits.push(Number(limit) || Infinity);
      const age = Math.max(0, now - Number(fence) / 1_000);
      holders.push({ owner: textOf(entries[index]), label: label || undefined, age, remaining, fence: BigInt(fence) });
    }
    holders.sort((a, b) => ((a.fence ?? 0n) < (b.fence ?? 0n) ? -1 : 1));
    return holders[0] && { ...holders[0], waiters: integerOf(waiters), holders, limit: Math.min(...limits) };
  },
  serverTime,
  `
local time = server_time()
local found = redis.call('HGETALL', KEYS[1])
table.insert(found, 1, redis.call('LLEN', KEYS[2]))
table.insert(found, 1, time[2])
table.insert(found, 1, time[1])
return found
`,
);

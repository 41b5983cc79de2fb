// The Lua functions of redis-scripts.ts. Times are in ms, on the server's clock.
import { wholeMs } from '../client/redis-script.js';
import { clusteredArgument, publishing } from '../client/common-scripts.js';

/**
 * server_time() returns {seconds, µs}, as TIME does. ElastiCache Serverless has refused TIME in scripts, so the
 * fallback subtracts a key's remaining time from its expiry, which needs Redis 7.
 */
export const serverTime = `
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
 * Issues a fencing token: the server's time in µs, or the last token plus one if that is larger, so tokens do not
 * restart after a data loss. All keys depend on the counter, so an invalid value counts as lost, not as an error.
 *
 * Needs `serverTime`. Returns the token as a string and as a number, because Lua would format the number with an
 * exponent.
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
 * A lock's value is `owner:fence:label`, with the fence RESERVED until a woken waiter confirms it. In a shared mode,
 * the value is SHARED, which the exclusive scripts treat as another owner.
 */
export const lockValue = `
local SHARED, RESERVED = '*', '0'

local function format_lock(owner, fence, label)
  return owner .. ':' .. fence .. ':' .. label
end

-- Returns the owner, the fence and the label; nil unless the lock is exclusive.
local function parse_lock(value)
  return string.match(value or '', '^(%x+):(%d+):(.*)$')
end
`;

/** The admission rule of `LockMode`. An occupancy is the number of holders, and their smallest limit. */
export const admission = `
local UNLIMITED, EXCLUSIVE = 0, 1

local function vacant()
  return {count = 0, limit = UNLIMITED}
end

local function has_room(occupancy, limit)
  if occupancy.count == 0 then
    return true
  end
  if limit == UNLIMITED or occupancy.limit == UNLIMITED then
    return limit == occupancy.limit
  end
  return occupancy.count < math.min(limit, occupancy.limit)
end

local function occupy(occupancy, limit)
  occupancy.count = occupancy.count + 1
  if limit ~= UNLIMITED and (occupancy.limit == UNLIMITED or limit < occupancy.limit) then
    occupancy.limit = limit
  end
end
`;

/**
 * Shared holders are a hash from owner to `expiry:limit:fence:label`, which each script reads in full. Needs
 * `lockValue` and `admission`.
 */
export const sharedHolders = `
local function format_holder(holder)
  return string.format('%.0f:%d:%s:%s', holder.expiry, holder.limit, holder.fence, holder.label)
end

local function parse_holder(text)
  local expiry, limit, fence, label = string.match(text, '^(%d+):(%d+):(%d+):(.*)$')
  return expiry and {expiry = tonumber(expiry), limit = tonumber(limit), fence = fence, label = label}
end

-- An entry of a later release counts as an exclusive holder until the hash expires. 2^40 ms stands for never.
local function unknown_holder(hash, now)
  local remaining = redis.call('PTTL', hash)
  return {expiry = now + (remaining < 0 and 2 ^ 40 or remaining + 1), limit = EXCLUSIVE, label = ''}
end

-- Takes a table whose keys are the caller's owners. Returns two values: the occupancy of the other owners, with their
-- first and last expiry and one of their labels, and the caller's entries by owner. Removes expired holders.
local function read_holders(hash, now, owners)
  local others, own = vacant(), {}
  others.last_expiry, others.label = now, ''
  local fields = redis.call('HGETALL', hash)
  for i = 1, #fields, 2 do
    local owner, known = fields[i], parse_holder(fields[i + 1])
    local holder = known or unknown_holder(hash, now)
    if holder.expiry <= now then
      redis.call('HDEL', hash, owner)
    elseif known and owners[owner] then
      own[owner] = holder
    else
      occupy(others, holder.limit)
      others.label = holder.label
      others.first_expiry = math.min(others.first_expiry or holder.expiry, holder.expiry)
      others.last_expiry = math.max(others.last_expiry, holder.expiry)
    end
  end
  return others, own
end

local function keep_shared(lock, hash, duration)
  local ttl = string.format('%.0f', duration)
  -- At maxmemory, Redis refuses SET and HSET only as the first write of a script. Renewal and release must work then.
  redis.call('PEXPIRE', hash, ttl)
  redis.call('SET', lock, SHARED, 'PX', ttl)
end
`;

/** The channel ID of a waiter that only polls. */
export const NO_CHANNEL = '0'.repeat(32);

/** Sent as one argument, which keeps the uncontended path cheap. */
interface QueueSettings {
  readonly channelId: string;
  readonly reservationTtl: number;
  /** How long a waiter's entry lasts without a poll. */
  readonly queueTtl: number;
  readonly clustered: boolean;
  readonly wake: string;
}

/** Formats the settings for `queue_of()`. */
export function queueArgument(settings: QueueSettings): string {
  const { channelId, reservationTtl, queueTtl, wake } = settings;
  return [channelId, wholeMs(reservationTtl), wholeMs(queueTtl), clusteredArgument(settings), wake].join(':');
}

/**
 * The queue is a list of entries `owner:channel ID:expiry`. That of a shared lock or a permit continues with
 * `:limit:end of its reservation`, which is 0 without one.
 */
const queueEntries = `
local function queue_of(lock, list, settings)
  local channel_id, reservation_ttl, ttl, clustered, wake = string.match(settings, '^(%x+):(%d+):(%d+):(%d):(.*)$')
  return {
    lock = lock, list = list, ttl = tonumber(ttl), reservation_ttl = tonumber(reservation_ttl),
    own_channel_id = channel_id, clustered = clustered, wake = wake,
  }
end

local function format_entry(entry)
  local text = string.format('%s:%s:%.0f', entry.owner, entry.channel_id, entry.expiry)
  return entry.limit == EXCLUSIVE and text or string.format('%s:%d:%.0f', text, entry.limit, entry.reserved_until)
end

-- A malformed entry counts as expired.
local function parse_entry(text)
  local owner, channel_id, expiry, limit, reserved_until = string.match(text, '^(%x+):(%x+):(%d+):?(%d*):?(%d*)$')
  return {
    owner = owner, channel_id = channel_id, expiry = tonumber(expiry) or 0,
    limit = tonumber(limit) or EXCLUSIVE, reserved_until = tonumber(reserved_until) or 0,
  }
end

-- Returns the text of an owner's entry and its index. It only compares prefixes, because each poll scans the queue.
local function find_entry(queue, owner)
  local prefix = owner .. ':'
  for index, text in ipairs(redis.call('LRANGE', queue.list, 0, -1)) do
    if string.sub(text, 1, #prefix) == prefix then
      return text, index - 1
    end
  end
end

-- Appends a waiter, or renews its entry. Returns the number of entries ahead of it.
local function enqueue(queue, caller)
  local now = now_ms()
  local text, index = find_entry(queue, caller.owner)
  local entry = text and parse_entry(text) or {owner = caller.owner, limit = caller.limit, reserved_until = 0}
  -- Not every poll needs to write.
  local is_fresh = text and entry.channel_id == queue.own_channel_id and entry.expiry >= now + 0.7 * queue.ttl
  entry.channel_id, entry.expiry = queue.own_channel_id, now + queue.ttl
  if not text then
    index = redis.call('RPUSH', queue.list, format_entry(entry)) - 1
  elseif not is_fresh then
    redis.call('LSET', queue.list, index, format_entry(entry))
  end
  if redis.call('PTTL', queue.list) < queue.ttl then
    redis.call('PEXPIRE', queue.list, queue.ttl)
  end
  return index
end

local function dequeue(queue, owner)
  local text = find_entry(queue, owner)
  if text then
    redis.call('LREM', queue.list, 1, text)
  end
end

-- Returns an iterator that removes entries from the front.
local function pop_entries(queue)
  -- LPOP counts as a write even if the queue is empty, and after a write a script may exceed maxmemory.
  local has_waiters = redis.call('LLEN', queue.list) > 0
  return function()
    local text = has_waiters and redis.call('LPOP', queue.list)
    return text and parse_entry(text) or nil
  end
end

local function restore_entries(queue, entries)
  for i = #entries, 1, -1 do
    redis.call('LPUSH', queue.list, format_entry(entries[i]))
  end
  -- Redis deletes an empty list, so the recreated one needs its expiry again.
  if #entries > 0 and redis.call('PTTL', queue.list) < 0 then
    redis.call('PEXPIRE', queue.list, queue.ttl)
  end
end
`;

/** Counts the unexpired entries, because that of a dead process stays in the list until its turn. */
export const countWaiters = `
local function count_waiters(list, time)
  local count, now = 0, time[1] * 1000 + time[2] / 1000
  for _, text in ipairs(redis.call('LRANGE', list, 0, -1)) do
    if (tonumber(string.match(text, '^%x+:%x+:(%d+)')) or 0) > now then
      count = count + 1
    end
  end
  return count
end
`;

/**
 * A woken waiter has a reservation until it takes the lock. One whose process has unsubscribed gets none. A script
 * cannot tell that in a cluster or without pub/sub, so there a dead waiter delays the queue until its reservation
 * expires.
 */
const reservations = `
local NO_CHANNEL = '${NO_CHANNEL}'

-- Returns false only if the waiter's process is known to be unsubscribed.
local function notify(queue, entry, message)
  if entry.channel_id == NO_CHANNEL then
    return true
  end
  local receivers = publish(queue.wake .. entry.channel_id, message, queue.clustered)
  -- The outbox is likely to be delivered, unless this process has no notifications either.
  if not receivers and (queue.clustered == '0' or queue.own_channel_id == NO_CHANNEL) then
    -- The waiter expects a message, so its reservation must outlast a poll interval, a fifth of the queue's ttl.
    queue.reservation_ttl = math.max(queue.reservation_ttl, math.ceil(queue.ttl / 3))
  end
  -- In a cluster, the count covers only one node.
  return queue.clustered == '1' or receivers ~= 0
end

local function may_be_subscribed(queue, entry)
  -- An empty message wakes nobody.
  return queue.clustered == '1' or notify(queue, entry, '')
end

local function has_expired(entry, now)
  return math.max(entry.expiry, entry.reserved_until) <= now
end

-- Wakes a waiter, unless it has been woken before. Returns whether it has a reservation now.
local function reserve(queue, entry, now)
  if entry.reserved_until == 0 and notify(queue, entry, entry.owner .. ':' .. queue.lock) then
    entry.reserved_until = now + queue.reservation_ttl
  end
  return entry.reserved_until > now
end

-- Keeps other owners from a free lock until the last of these reservations ends.
local function mark_reserved(queue, entries, now)
  local first, reserved_until = entries[1], now
  for _, entry in ipairs(entries) do
    reserved_until = math.max(reserved_until, entry.reserved_until)
  end
  local value = first.limit == EXCLUSIVE and format_lock(first.owner, RESERVED, '') or SHARED
  redis.call('SET', queue.lock, value, 'PX', reserved_until - now)
end
`;

/**
 * grant_next() reserves the lock for as many waiters as fit beside `holders`, an occupancy. It returns whether
 * `caller`, an optional owner and limit, may take the lock: at its position in the queue, or else behind all waiters.
 */
const grantNext = `
local function grant_next(queue, holders, caller)
  local occupancy = {count = holders.count, limit = holders.limit}
  local kept, reserved = {}, {}
  local now, is_admitted, is_done
  for entry in pop_entries(queue) do
    now = now or now_ms()
    local is_caller = caller and entry.owner == caller.owner
    if not is_caller and has_expired(entry, now) then
      -- Its process has stopped polling, so the entry is dropped.
    elseif not has_room(occupancy, entry.limit) then
      -- An unsubscribed waiter may only have lost its connection. It keeps its position, but others may pass it.
      table.insert(kept, entry)
      is_done = is_caller or may_be_subscribed(queue, entry)
    elseif is_caller then
      occupy(occupancy, entry.limit)
      is_admitted = true
      -- The waiters that fit behind a reservation were woken together with it.
      is_done = entry.limit == EXCLUSIVE or entry.reserved_until > now
    elseif reserve(queue, entry, now) then
      occupy(occupancy, entry.limit)
      table.insert(reserved, entry)
      -- The lock's value can name only one owner, so a shared reservation stays in the queue.
      if entry.limit == EXCLUSIVE then is_done = true else table.insert(kept, entry) end
    end
    if is_done then break end
  end
  restore_entries(queue, kept)
  if holders.count == 0 and #reserved > 0 then
    mark_reserved(queue, reserved, now)
  end
  return is_admitted or (caller and not is_done and has_room(occupancy, caller.limit))
end
`;

/** Needs `serverTime`, `lockValue` and `admission`. After grant_next(), a script must reply through with_outbox(). */
export const waiterQueue = [publishing, queueEntries, reservations, grantNext].join('');

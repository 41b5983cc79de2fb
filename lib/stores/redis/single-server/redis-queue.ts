import { clusteredArgument, publishing } from '../client/publishing.js';
import { whole } from '../client/redis-script.js';

/** The channel ID of a waiter that polls, because notifications do not reach its process. */
export const NO_CHANNEL = '0'.repeat(32);

/**
 * The settings that only a contended key needs. They are sent as one argument, which keeps the uncontended path cheap.
 */
export interface QueueSettings {
  /** The ID of this process's wake-up channel, or {@link NO_CHANNEL}. */
  readonly channelId: string;
  /** The lifetime of a reservation, in ms. */
  readonly claimTtl: number;
  /** The time after which a waiter's entry expires if it does not poll, in ms. */
  readonly queueTtl: number;
  /** Whether the server enforces hash slots. */
  readonly clustered: boolean;
  /** The prefix of the wake-up channels. */
  readonly wake: string;
}

export function queueArgument(settings: QueueSettings): string {
  const { channelId, claimTtl, queueTtl, wake } = settings;
  return [channelId, whole(claimTtl), whole(queueTtl), clusteredArgument(settings), wake].join(':');
}

/**
 * Needs `serverTime`. A script that calls grant_next() must return its reply through with_outbox().
 *
 * settings_of(text): channel id, claim ttl, queue ttl, clustered, prefix of the wake-up channels
 *
 * An entry is `owner:channel id:expiry in ms`. That of a shared lock or a permit continues with `:limit:claim expiry`.
 *
 * enqueue(queue, settings, me, suffix): appends a waiter, or renews its entry. Returns the number of entries ahead of it.
 *
 * dequeue(queue, me): removes a waiter
 *
 * grant_next(lock, queue, settings, me, holders, least, my_limit)
 *
 * Admits as many waiters from the front of the queue as can hold the key together. The lock must be free, in the
 * process of being released by the caller, or held by `holders` owners whose smallest limit is `least`. Limit 0 means
 * unlimited.
 * - An exclusive waiter, `owner:channel id`, is popped and woken. The lock is reserved for it for the claim ttl.
 * - A shared waiter, `owner:channel id:limit:claimed until`, is woken and stays in the queue until its own script call
 *   joins the holders. Until its claim expires it counts as a holder, so those behind it need not wait for it to join.
 * - `me`, if given, is admitted if it fits at its position, or at the end if it is not queued. The caller then takes
 *   the lock.
 * - A waiter whose process is no longer subscribed (PUBLISH reaches nobody) is dropped. That is unknown in a cluster,
 *   for a waiter that polls, and if PUBLISH is refused. A dead waiter then delays the queue until its claim expires,
 *   unless its entry has expired.
 *
 * An unsubscribed waiter that does not fit may only have lost its connection. It keeps its position, but others may
 * pass it.
 *
 * Returns `me` if it is admitted, otherwise the first admitted owner, otherwise nil.
 */
export const grantNext = `${publishing}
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
  local my_channel_id, claim_ttl, queue_ttl, clustered, wake = settings_of(settings)
  local granted, blocked, now, reserved_to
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
      -- The waiter expects a message, so its claim must outlast a poll interval, which is a fifth of the queue ttl.
      claim_ttl = math.max(claim_ttl, math.ceil(queue_ttl / 3))
    end
    -- In a cluster, the count covers only one node.
    return clustered == '1' or receivers ~= 0
  end

  -- LPOP counts as a write even if the queue is empty, and after a write a script may exceed maxmemory.
  local has_waiters = redis.call('LLEN', queue) > 0
  local entry = has_waiters and redis.call('LPOP', queue)
  while entry do
    local owner, channel_id = string.sub(entry, 1, 32), string.sub(entry, 34, 65)
    local limit_text, claim_text = string.match(entry, '^%x+:%x+:%d+:(%d+):(%d+)$')
    local limit, claimed_to = tonumber(limit_text or 1), tonumber(claim_text or 0)
    now = now or now_ms()
    if owner ~= me and math.max(expiry_of(entry), claimed_to) <= now then
      -- Its process has stopped polling.
    elseif not has_room(count, least, limit) then
      kept[#kept + 1] = entry
      -- An empty message wakes nobody.
      blocked = owner == me or clustered == '1' or notify(channel_id, '')
    elseif owner == me then
      granted = me
      admit(limit)
      -- The waiters that fit behind a claim were woken together with it.
      blocked = limit == 1 or claimed_to > now
    elseif claimed_to == 0 or claimed_to > now then
      if claimed_to > 0 or notify(channel_id, owner .. ':' .. lock) then
        granted = granted or owner
        admit(limit)
        if limit == 1 then
          redis.call('SET', lock, owner .. ':0:', 'PX', claim_ttl)
          blocked = true
        else
          claimed_to = claimed_to > 0 and claimed_to or now + claim_ttl
          reserved_to = math.max(reserved_to or 0, claimed_to)
          kept[#kept + 1] = string.format('%s:%s:%.0f', string.sub(entry, 1, 79), limit_text, claimed_to)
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
  if reserved_to and not holders then
    redis.call('SET', lock, '*', 'PX', reserved_to - now)
  end
  if me and not blocked and has_room(count, least, my_limit) then
    return me
  end
  return granted
end
`;

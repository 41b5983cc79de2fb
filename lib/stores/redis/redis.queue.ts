import { whole } from '../redis-client/redis.script.js';

/**
 * The settings that only a contended key needs. They are sent as one argument, which keeps the uncontended path cheap.
 */
export interface QueueSettings {
  /** The ID of this process's wake-up channel. */
  readonly channelId: string;
  /** The lifetime of a reservation, in ms. */
  readonly claimTtl: number;
  /** The time after which a queue expires if nobody polls it, in ms. */
  readonly queueTtl: number;
  /** Whether the reply to PUBLISH counts all subscribers. In a cluster, it counts only those of one node. */
  readonly counted: boolean;
  /** The prefix of the wake-up channels. */
  readonly wake: string;
}

export function queueArgument({ channelId, claimTtl, queueTtl, counted, wake }: QueueSettings): string {
  return [channelId, whole(claimTtl), whole(queueTtl), counted ? '1' : '0', wake].join(':');
}

/**
 * settings_of(text): channel id, claim ttl, queue ttl, counted, prefix of the wake-up channels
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
 * - A waiter whose process is no longer subscribed (PUBLISH reaches nobody) is dropped. In a cluster, PUBLISH counts
 *   only the subscribers of one node, so `counted` is '0' and a dead waiter delays the queue until its claim expires.
 *
 * An unsubscribed waiter that does not fit may only have lost its connection. It keeps its position, but others may
 * pass it.
 *
 * Returns `me` if it is admitted, otherwise the first admitted owner, otherwise nil.
 */
export const grantNext = `
local function settings_of(text)
  return string.match(text, '^(%x+):(%d+):(%d+):(%d):(.*)$')
end

local function now_ms()
  local time = redis.call('TIME')
  return time[1] * 1000 + math.floor(time[2] / 1000)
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
  local _, claim_ttl, queue_ttl, counted, wake = settings_of(settings)
  local granted, blocked, now, reserved_to
  local kept = {}

  local function admit(limit)
    count = count + 1
    if limit > 0 and (least == 0 or limit < least) then
      least = limit
    end
  end

  -- LPOP counts as a write even if the queue is empty, and after a write a script may exceed maxmemory.
  local has_waiters = redis.call('LLEN', queue) > 0
  local entry = has_waiters and redis.call('LPOP', queue)
  while entry do
    local owner, channel = string.sub(entry, 1, 32), wake .. string.sub(entry, 34, 65)
    local limit_text, claim_text = string.match(entry, '^%x+:%x+:(%d+):(%d+)$')
    local limit, claimed_to = tonumber(limit_text or 1), tonumber(claim_text or 0)
    now = now or (limit_text and now_ms())
    if not has_room(count, least, limit) then
      kept[#kept + 1] = entry
      -- An empty message wakes nobody.
      blocked = owner == me or counted == '0' or redis.call('PUBLISH', channel, '') > 0
    elseif owner == me then
      granted = me
      admit(limit)
      -- The waiters that fit behind a claim were woken together with it.
      blocked = limit == 1 or claimed_to > now
    elseif claimed_to == 0 or claimed_to > now then
      if claimed_to > 0 or redis.call('PUBLISH', channel, owner .. ':' .. lock) > 0 or counted == '0' then
        granted = granted or owner
        admit(limit)
        if limit == 1 then
          redis.call('SET', lock, owner .. ':0:', 'PX', claim_ttl)
          blocked = true
        else
          claimed_to = claimed_to > 0 and claimed_to or now + claim_ttl
          reserved_to = math.max(reserved_to or 0, claimed_to)
          kept[#kept + 1] = string.format('%s:%s:%.0f', string.sub(entry, 1, 65), limit_text, claimed_to)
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

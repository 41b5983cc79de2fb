import { whole } from '../redis-client/redis.script.js';

/** What only a key with a queue needs of a store's settings, as one argument: few arguments make a free key cheap. */
export interface QueueSettings {
  /** Of this process, for its reservations. */
  readonly channelId: string;
  /** ms that a reservation lasts. */
  readonly claimTtl: number;
  /** ms after which a queue that nobody polls expires. */
  readonly queueTtl: number;
  /** Whether PUBLISH counts all subscribers, and not only those at one node. */
  readonly counted: boolean;
  /** What the names of the wake-up channels begin with. */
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
 * Admits waiters from the front of the queue, as many as fit together. The lock must be free, the caller's to give away, or held by `holders`
 * owners whose smallest limit is `least`. Limit 0 is any number.
 * - An exclusive waiter, `owner:channel id`, is popped. The lock is reserved for it for the claim ttl, and it gets a message.
 * - A waiter that may share the key, `owner:channel id:limit:claimed until`, gets a message and stays in the queue until it joins the holders
 *   by a script of its own. Until its claim expires it counts as a holder, so those behind it need not wait for it to join.
 * - `me`, where given, is admitted if it fits at its position, or at the end if it has none. It takes the lock itself.
 * - A waiter whose process does not listen any more (PUBLISH reaches nobody) is dropped. In a cluster PUBLISH counts only the subscribers of
 *   one node, so nothing is counted ('0'), and a waiter that is gone costs the time of its claim.
 *
 * A waiter that does not fit, and whose process does not listen, may only have lost its connection: others pass it, and it keeps its position.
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
  local entry = redis.call('LLEN', queue) > 0 and redis.call('LPOP', queue)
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
      -- Those that fit behind a claim were woken together with it.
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
  -- A list that became empty has lost its expiry.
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

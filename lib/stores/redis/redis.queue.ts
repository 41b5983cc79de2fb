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
 * grant_next(lock, queue, settings, me, holders, least)
 *
 * Pops the queue until somebody takes the lock, which must be free or the caller's to give away:
 * - `me`, where given, is returned and takes the lock itself;
 * - another owner whose process still listens gets a claim for the claim ttl and a message, and is returned;
 * - an owner whose process does not listen any more (PUBLISH reaches nobody) is dropped. In a cluster PUBLISH counts only who listens at this
 *   very node, so that nothing is counted ('0'): an owner who is gone costs its claim's time.
 *
 * An entry is `owner:channel id`. A caller who may share the key has `owner:channel id:limit:claimed until`: it stays in the queue, gets a
 * message, and joins the holders by a script of its own. Where `holders` have the key already, with `least` as their smallest limit, only such
 * a caller can be let in. Limit 0 is any number.
 *
 * One for whom there is no room, and whose process does not listen, may only have lost its connection: others pass it, and it keeps its position.
 *
 * Returns nil when the queue has run empty, false when the next must wait for a holder; both leave the lock as it was.
 */
export const grantNext = `
local function settings_of(text)
  return string.match(text, '^(%x+):(%d+):(%d+):(%d):(.*)$')
end

local function now_ms()
  local time = redis.call('TIME')
  return time[1] * 1000 + math.floor(time[2] / 1000)
end

-- A list that became empty has lost its expiry.
local function put_back(queue, entry, settings)
  redis.call('LPUSH', queue, entry)
  if redis.call('PTTL', queue) < 0 then
    local _, _, queue_ttl = settings_of(settings)
    redis.call('PEXPIRE', queue, queue_ttl)
  end
end

local function has_room(holders, least, limit)
  if holders == 0 or limit == 0 or least == 0 then
    return holders == 0 or limit == least
  end
  return holders < limit and holders < least
end

local function grant_first(lock, queue, settings, me, holders, least, passed)
  -- LPOP counts as a write even if the queue is empty, and after a write a script may exceed maxmemory.
  if redis.call('LLEN', queue) == 0 then
    return nil
  end
  local entry = redis.call('LPOP', queue)
  local _, claim_ttl, _, counted, wake = settings_of(settings)
  while entry do
    local owner = string.sub(entry, 1, 32)
    if owner == me then
      return owner
    end
    local channel = wake .. string.sub(entry, 34, 65)
    local limit, claimed_to = string.match(entry, '^%x+:%x+:(%d+):(%d+)$')
    local now = limit and now_ms()
    local claimed = limit and claimed_to ~= '0'
    if holders and not has_room(holders, least, tonumber(limit or 1)) then
      passed[#passed + 1] = entry
      -- An empty message wakes nobody.
      if counted == '0' or redis.call('PUBLISH', channel, '') > 0 then
        return false
      end
    elseif not claimed or now < tonumber(claimed_to) then
      local receivers = claimed and 1 or redis.call('PUBLISH', channel, owner .. ':' .. lock)
      if receivers > 0 or counted == '0' then
        if not limit then
          redis.call('SET', lock, owner .. ':0:', 'PX', claim_ttl)
          return owner
        end
        claimed_to = claimed and tonumber(claimed_to) or now + claim_ttl
        put_back(queue, string.format('%s:%s:%.0f', string.sub(entry, 1, 65), limit, claimed_to), settings)
        if not holders then
          redis.call('SET', lock, '*', 'PX', claimed_to - now)
        end
        return owner
      end
    end
    entry = redis.call('LPOP', queue)
  end
  return nil
end

local function grant_next(lock, queue, settings, me, holders, least)
  local passed = {}
  local granted = grant_first(lock, queue, settings, me, holders, least, passed)
  for i = #passed, 1, -1 do
    put_back(queue, passed[i], settings)
  end
  return granted
end
`;

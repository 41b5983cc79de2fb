import type { StoreHolder, StoreInspection } from '../../../core/contract/index.js';
import { flagOf, flagsOf, integerOf, listOf, textOf } from '../client/redis-replies.js';
import { script } from '../client/redis-script.js';
import { grantNext } from './redis-queue.js';
import { acquireReply, nextFence } from './redis-scripts.js';
import { serverTime } from './server-time.js';

/**
 * Lua helpers for shared locks and permits, which follow the admission rule of `LockMode`. The lock's value is `*`,
 * which the exclusive scripts treat as another owner, and it expires with the last lease. A hash maps each holder to
 * `expiry:limit:fence:label`. The expiry is server time in ms, and limit 0 means unlimited.
 *
 * read_holders(hash, now, me) returns a summary of the live holders other than `me` (count, smallest limit, first and
 * last expiry, one label), and the entry of `me`. It removes expired and malformed entries.
 *
 * At `maxmemory`, Redis refuses SET and HSET only as the first write of a script. Renewal and release must work then, so they write with
 * PEXPIRE first.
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
  grantNext,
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
  grantNext,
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

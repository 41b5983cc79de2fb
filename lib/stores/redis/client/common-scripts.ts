// The Lua that the Redis and Redlock stores have in common.
import { flagsOf, integerOf, listOf, script, textOf } from './redis-script.js';

const OUTBOX = 'outbox';

/**
 * publish() never fails, and returns the number of subscribers, or nil if that is unknown. with_outbox() must wrap
 * every reply that can follow it.
 *
 * Some services refuse a script's channel unless it is in the hash slot of the keys. If `clustered` is '1', a refused
 * message therefore goes to an outbox, which the client publishes. The client sends PUBLISH in no other case, because a
 * proxy without pub/sub may close the connection for it.
 */
export const publishing = `
local outbox

local function publish(channel, message, clustered)
  local receivers = redis.pcall('PUBLISH', channel, message)
  if type(receivers) == 'number' then
    return receivers
  end
  if clustered == '1' then
    outbox = outbox or {}
    outbox[#outbox + 1] = {channel, message}
  end
  return nil
end

local function with_outbox(reply)
  return outbox and {'${OUTBOX}', reply, outbox} or reply
end
`;

export function clusteredArgument({ clustered }: { readonly clustered: boolean }): string {
  return clustered ? '1' : '0';
}

/** Publishes the outbox in a reply of `with_outbox()`, and returns the script's own reply. */
export function drainOutbox(reply: unknown, publish: (channel: string, message: string) => void): unknown {
  if (!Array.isArray(reply) || String(reply[0]) !== OUTBOX) return reply;
  for (const entry of listOf(reply[2], 1)) {
    const [channel, message] = listOf(entry, 2);
    publish(textOf(channel), textOf(message));
  }
  return reply[1];
}

/**
 * Publishes a message as the other scripts do, but raises a refusal.
 *
 * KEYS: 1 any permitted key, because some services refuse scripts without keys · ARGV: 1 channel · 2 message
 * Returns: the number of subscribers.
 */
export const publishScript = script('publish', integerOf, `return redis.call('PUBLISH', ARGV[1], ARGV[2])`);

/** Keeps each call short, because a script blocks the server while it runs. */
export const RENEWALS_PER_SCRIPT = 100;

/**
 * Extends leases, or Redlock votes. Never creates one.
 *
 * KEYS: the locks
 * ARGV: the owner and the ttl in ms of each lock
 * Returns: for each lock, 1 if it was extended, or 0 if the owner does not hold it.
 */
export const renewScript = script(
  'renew',
  flagsOf,
  `
local outcomes = {}
for i, lock in ipairs(KEYS) do
  local value = redis.pcall('GET', lock)
  if type(value) == 'table' then
    -- A key that was overwritten with another type loses only its own lock, not the whole batch.
    if not string.find(value.err, 'WRONGTYPE', 1, true) then
      return value
    end
    value = false
  end
  if value and string.sub(value, 1, 32) == ARGV[2 * i - 1] then
    outcomes[i] = redis.call('PEXPIRE', lock, ARGV[2 * i])
  else
    outcomes[i] = 0
  end
end
return outcomes
`,
);

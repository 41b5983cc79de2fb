import { createHash } from 'node:crypto';
import { flagsOf } from './redis-replies.js';

/** A Lua script. It is sent by its SHA-1 digest, or by its source if the server has not cached it. */
export interface RedisScript<T = unknown> {
  readonly name: string;
  readonly source: string;
  readonly sha: string;
  /**
   * Parses the script's reply.
   *
   * @param keys the number of keys that were sent
   * @throws if the script cannot have returned this reply
   */
  readonly read: (reply: unknown, keys: number) => T;
}

export function script<T>(name: string, read: RedisScript<T>['read'], ...parts: readonly string[]): RedisScript<T> {
  const source = parts.join('\n');
  return { name, source, sha: createHash('sha1').update(source).digest('hex'), read };
}

/** Rounds a duration up, because Redis accepts only whole milliseconds. */
export function whole(ms: number): string {
  return String(Math.ceil(ms));
}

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

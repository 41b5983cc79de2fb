import { createHash } from 'node:crypto';
import { LockStoreError } from '../../../core/errors/index.js';
import { show } from '../../../core/options/duration.js';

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
export function wholeMs(ms: number): string {
  return String(Math.ceil(ms));
}

// Reply parsers. They accept numbers as strings and strings as buffers, as some client options produce them, and reject
// anything else.

/** @throws if the reply is not a string or a buffer */
export function textOf(reply: unknown): string {
  if (Buffer.isBuffer(reply)) return reply.toString();
  if (typeof reply === 'string') return reply;
  throw new Error(`${show(reply)} is not a string`);
}

/** @throws if the reply is not an integer */
export function integerOf(reply: unknown): number {
  const number = typeof reply === 'number' ? reply : Number(digitsOf(reply));
  if (Number.isSafeInteger(number)) return number;
  throw new Error(`${show(reply)} is not an integer`);
}

/** @throws if the reply is neither 0 nor 1 */
export function flagOf(reply: unknown): boolean {
  const number = integerOf(reply);
  if (number === 0 || number === 1) return number === 1;
  throw new Error(`${number} is neither 0 nor 1`);
}

/** @throws if the reply is not an array of at least `length` items */
export function listOf(reply: unknown, length: number): readonly unknown[] {
  if (Array.isArray(reply) && reply.length >= length) return reply;
  throw new Error(`${show(reply)} is not an array of at least ${length} items`);
}

/** Parses a reply that has one flag per key. */
export function flagsOf(reply: unknown, keys: number): boolean[] {
  const flags = listOf(reply, keys).map(flagOf);
  if (flags.length === keys) return flags;
  throw new Error(`${flags.length} results for ${keys} keys`);
}

/**
 * Parses the reply of a script.
 *
 * @throws LockStoreError if the reply is malformed. The script may have run, or may still run.
 */
export function parseReply<T>(
  server: { readonly address: string },
  { name, read }: RedisScript<T>,
  reply: unknown,
  keys: number,
): T {
  try {
    return read(reply, keys);
  } catch (cause) {
    const why = `${(cause as Error).message}. Check the client library for a reply transformer or a patched command`;
    const shown = show(typeof reply === 'string' ? reply.slice(0, 60) : reply);
    const message = `redis at ${server.address} returned an unexpected reply to the ${name} script (${shown}): ${why}.`;
    throw new LockStoreError(message, { cause, retryable: false });
  }
}

function digitsOf(reply: unknown): string {
  const digits = typeof reply === 'bigint' ? String(reply) : textOf(reply);
  if (/^-?\d+$/.test(digits)) return digits;
  throw new Error(`${show(digits)} is not an integer`);
}

// The Lua that both stores use.

const OUTBOX = 'outbox';

/**
 * publish(channel, message, clustered) sends a notification, and never fails. It returns the number of subscribers, or
 * nil if that is unknown.
 *
 * Some services that enforce hash slots refuse a script's channel unless it is in the slot of the keys. So if
 * `clustered` is '1', a refused message goes to an outbox, and the client publishes it after the reply. The client
 * sends PUBLISH in no other case, because a proxy without pub/sub may close the connection for it.
 *
 * with_outbox(reply) must wrap every reply that can follow a call of publish().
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

/** Returns the `clustered` argument of `publish()`. */
export function clusteredArgument({ clustered }: { readonly clustered: boolean }): string {
  return clustered ? '1' : '0';
}

/** Passes the messages in a reply of `with_outbox()` to `publish`, and returns the script's own reply. */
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

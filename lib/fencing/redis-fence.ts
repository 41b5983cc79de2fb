import { LockUnavailableError } from '../core/errors/index.js';
import { parseRetain, type Duration } from '../core/options/duration.js';
import { methodsMissing, optionError } from '../core/options/index.js';
import { show } from '../utils/show.js';
import { fencedError, tokenOf, type Fenced } from './fence.js';

/** An ioredis, iovalkey or node-redis client, for a single server or a cluster. */
export type FenceClient =
  | { eval(source: string, numberOfKeys: number, ...keysAndArgs: string[]): Promise<unknown> }
  | { evalSha: unknown; eval(source: string, options?: { keys?: string[]; arguments?: string[] }): Promise<unknown> };

/** The options of {@link fencedKey}. */
export interface FencedKeyOptions {
  /** How long the token is kept after the last `read()` or `write()`. A write after that is refused. @default '24h' */
  readonly retain?: Duration | undefined;
}

/**
 * A Redis key as one holder accesses it. Commands are given without the key, and with at most 7,998 arguments. If you
 * split one, a later holder can take over between its parts. Replies and errors of the client pass through unchanged,
 * so `HGETALL` returns a flat array.
 */
export interface FencedKey {
  /**
   * Atomically stores the holder's token and runs a read command, such as `read('HGET', 'count')`. From then on,
   * earlier holders cannot write the key, which need not exist. Compute the write from this reply.
   * @throws LockFencedError when a later holder has read the key
   */
  read(command: string, ...args: (string | number)[]): Promise<unknown>;
  /**
   * Runs a command, such as `write('HSET', 'count', 7)`, if the stored token is still the holder's.
   * @throws LockFencedError when a later holder has read the key, or the token is missing, for example because it has
   * expired or was evicted; nothing was written
   * @throws LockUnavailableError when the reply is not understood; the command may have run
   */
  write(command: string, ...args: (string | number)[]): Promise<unknown>;
}

const CALL_SITE = 'fencedKey()';
const DEFAULT_RETAIN_MS = 24 * 3_600_000;

/** Lua's `unpack()` fails for a longer list. */
const MAX_ARGUMENTS = 7_998;

// If read() could write, it would accept a value that was computed from an unfenced read.
const READ_COMMANDS = [
  'EXISTS GET GETBIT GETRANGE STRLEN JSON.GET',
  'HEXISTS HGET HGETALL HKEYS HLEN HMGET HVALS',
  'LINDEX LLEN LRANGE SCARD SISMEMBER SMEMBERS',
  'ZCARD ZCOUNT ZRANGE ZRANK ZSCORE XLEN XRANGE XREVRANGE',
].flatMap((group) => group.split(' '));

// Runs a command if the stored token allows it. The command runs first, so that one that fails stores no token.
// Tokens are compared as strings, because Lua's numbers have 53 bits.
// KEYS: the data, its token. ARGV: 'read' or 'write', token, retain in ms, command, arguments.
// Returns {1, reply} or {0, stored token}.
const SCRIPT = `
local token, stored = ARGV[2], redis.call('GET', KEYS[2]) or '0'
local newer = #token > #stored or (#token == #stored and token > stored)
if token ~= stored and not (ARGV[1] == 'read' and newer) then return {0, stored} end
local reply = redis.call(ARGV[4], KEYS[1], unpack(ARGV, 5))
redis.call('SET', KEYS[2], token, 'PX', ARGV[3])
return {1, reply}`;

/**
 * Protects a read-modify-write of one Redis key against holders that have lost their lock: call `read()`, then
 * `write()`. The token is stored in `{key}::fencing-token`, or in `key::tagged-fencing-token` if the key has a hash
 * tag. On a cluster, the key needs a hash tag if it contains `}` or the client has a `keyPrefix`. A failover of Redis
 * can lose recent tokens and writes.
 * @throws LockOptionsError when an argument is invalid, or the lock's store has no fencing tokens
 */
export function fencedKey(
  client: FenceClient,
  lock: Fenced,
  key: string,
  { retain }: FencedKeyOptions = {},
): FencedKey {
  const token = tokenOf(lock, CALL_SITE);
  const retainMs = parseRetain(retain, DEFAULT_RETAIN_MS, CALL_SITE);
  if (methodsMissing(client, ['eval']).length > 0) {
    throw optionError(CALL_SITE, `client is ${show(client)}, but must be a client of ioredis, iovalkey or node-redis`);
  }
  if (typeof key !== 'string' || key === '') {
    throw optionError(CALL_SITE, `key is ${show(key)}, but must be a non-empty string`);
  }

  async function run(operation: keyof FencedKey, command: string, args: (string | number)[]): Promise<unknown> {
    checkCommand(operation, command, args);
    const argv = [operation, token, retainMs, command, ...args].map(String);
    const result = await evaluate(client, [key, tokenKey(key)], argv);
    const [accepted, reply] = (Array.isArray(result) ? result : []) as unknown[];
    if (String(accepted) === '1') return reply;
    if (String(accepted) === '0' && /^\d+$/.test(String(reply))) {
      throw fencedError(`The key "${key}"`, token, BigInt(String(reply)));
    }
    throw new LockUnavailableError(
      `${CALL_SITE}: Redis replied ${show(result)}, which is not understood. ${command} may have run on "${key}". ` +
        'Does the client have an open MULTI, or a reply transformer?',
    );
  }

  return {
    read: (command, ...args) => run('read', command, args),
    write: (command, ...args) => run('write', command, args),
  };
}

function checkCommand(operation: keyof FencedKey, command: unknown, args: readonly unknown[]): void {
  if (typeof command !== 'string') {
    throw optionError(
      CALL_SITE,
      `the command of ${operation}() is ${show(command)}, but must be a name such as 'GET' or 'SET'`,
    );
  }
  if (operation === 'read' && !READ_COMMANDS.includes(command.toUpperCase())) {
    throw optionError(
      CALL_SITE,
      `the command of read() is ${show(command)}, but must be one of ${READ_COMMANDS.join(', ')}. ` +
        "For another read, call read('EXISTS') first, then run it on the primary",
    );
  }
  if (args.length > MAX_ARGUMENTS) {
    throw optionError(
      CALL_SITE,
      `${command} has ${args.length} arguments, but can have at most ${MAX_ARGUMENTS}. Nothing was sent. ` +
        `Pass them in several calls of ${operation}(). Each is fenced, but a later holder can take over between two of them`,
    );
  }
  for (const arg of args) {
    if (typeof arg === 'string' || Number.isFinite(arg)) continue;
    throw optionError(CALL_SITE, `an argument of ${command} is ${show(arg)}, but must be a string or a finite number`);
  }
}

/** Names a key in the cluster slot of `key`, whether that has a hash tag or is hashed as a whole. */
function tokenKey(key: string): string {
  const open = key.indexOf('{');
  const tagged = open >= 0 && key.indexOf('}', open + 1) > open + 1;
  // Different suffixes keep the tokens of `k` and `{k}` apart. Without `::`, `clear()` of Keyv would delete them.
  return tagged ? `${key}::tagged-fencing-token` : `{${key}}::fencing-token`;
}

function evaluate(client: FenceClient, keys: string[], argv: string[]): Promise<unknown> {
  if ('evalSha' in client) return client.eval(SCRIPT, { keys, arguments: argv });
  return client.eval(SCRIPT, keys.length, ...keys, ...argv);
}

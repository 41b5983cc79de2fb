import { atEndOfTurn } from '../../../utils/end-of-turn.js';
import { script, type RedisScript } from './redis-script.js';

/**
 * Larger batches would leave the server idle while this process builds requests, and the process idle while the server
 * runs them.
 */
const MAX_BATCH_SIZE = 32;
/**
 * A batch is sent once its arguments have this many characters. No call gets a reply until all of the batch has
 * arrived, so many large records in one would time out on a slow link.
 */
const MAX_BATCH_LENGTH = 100_000;

/** A script that runs calls of several other scripts. */
export interface BatchScript extends RedisScript {
  readonly members: readonly RedisScript[];
}

/** Lua that a store adds to its batch script. */
interface BatchParts {
  /** Runs before the first call. */
  readonly before?: string;
  /** Returns the source that is embedded for a member. Default: all of it. */
  readonly sourceOf?: (member: RedisScript) => string;
  /** Runs after the last call. */
  readonly after?: string;
}

/**
 * Builds a script that runs calls in order, each as if it had been sent alone. There are at most nine members, with at
 * most nine keys and nine arguments each.
 *
 * KEYS: the keys of all calls, in order
 * ARGV: for each call, three digits (member number, key count, argument count) followed by its arguments
 * Returns: the reply or the error of each call.
 */
export function batchOf(members: readonly RedisScript[], parts: BatchParts = {}): BatchScript {
  const { before = '', sourceOf = ({ source }) => source, after = '' } = parts;
  const batch = script(
    'batch',
    (reply) => reply,
    before,
    'local scripts = {',
    ...members.flatMap((member) => ['function(KEYS, ARGV)', sourceOf(member), 'end,']),
    `}
local replies, key, arg = {}, 1, 1
while ARGV[arg] do
  local which, keys, args = string.byte(ARGV[arg], 1, 3)
  local next_key, next_arg = key + keys - 48, arg + 1 + args - 48
  local ok, reply = pcall(scripts[which - 48], {unpack(KEYS, key, next_key - 1)}, {unpack(ARGV, arg + 1, next_arg - 1)})
  if not ok and type(reply) == 'string' then
    -- Before Redis 7, an error is a string that starts with the script's line number.
    reply = {err = string.gsub(reply, '^.-user_script:%s*%d+:%s*', '')}
  end
  replies[#replies + 1] = reply or false
  key, arg = next_key, next_arg
end`,
    after,
    'return replies',
  );
  return { ...batch, members };
}

interface BatchedCall {
  readonly resolve: (reply: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Combines the calls of one event loop iteration into a single request, because the client's overhead per request is
 * most of the CPU cost of a lock.
 */
export class ScriptBatches {
  #calls: BatchedCall[] = [];
  #keys: string[] = [];
  #args: string[] = [];
  #length = 0;
  #isCollecting = false;
  readonly #endTurn = (): void => {
    this.#isCollecting = false;
    this.flush();
  };

  constructor(
    private readonly script: BatchScript,
    private readonly send: (keys: string[], args: string[]) => Promise<unknown>,
  ) {}

  /** Adds a call to the next batch. Returns `undefined` if its script cannot be batched. */
  add(script: RedisScript, keys: readonly string[], args: readonly string[]): Promise<unknown> | undefined {
    const member = this.script.members.indexOf(script) + 1;
    if (member === 0) return undefined;
    if (!this.#isCollecting) atEndOfTurn(this.#endTurn);
    this.#isCollecting = true;
    this.#keys.push(...keys);
    this.#args.push(`${member}${keys.length}${args.length}`, ...args);
    for (const { length } of args) this.#length += length;
    return new Promise((resolve, reject) => {
      if (this.#calls.push({ resolve, reject }) === MAX_BATCH_SIZE || this.#length >= MAX_BATCH_LENGTH) this.flush();
    });
  }

  /** Sends the collected calls now. */
  flush(): void {
    const calls = this.#calls;
    if (calls.length === 0) return;
    const replies = this.send(this.#keys, this.#args);
    [this.#calls, this.#keys, this.#args, this.#length] = [[], [], [], 0];
    replies.then(
      (each) => settle(calls, each),
      (error: unknown) => {
        for (const { reject } of calls) reject(error);
      },
    );
  }
}

function settle(calls: readonly BatchedCall[], replies: unknown): void {
  const each = Array.isArray(replies) && replies.length === calls.length ? (replies as readonly unknown[]) : undefined;
  calls.forEach(({ resolve, reject }, index) => {
    // A malformed reply is passed to every caller, whose parser reports it.
    const reply = each === undefined ? replies : each[index];
    if (reply instanceof Error) reject(reply);
    else resolve(reply);
  });
}

import { systemClock } from '../../core/contract/index.js';
import { attempt } from '../../utils/attempt.js';
import type { RedisDriver } from '../redis-client/redis.driver.js';
import { isNoScript } from '../redis-client/redis.errors.js';
import { script, type RedisScript } from '../redis-client/redis.script.js';
import type { CallConnection, Delayed, ScriptNode } from './redis.call.js';
import { acquireBody, acquireScript, nextFence, releaseScript } from './redis.scripts.js';

/**
 * Larger batches would leave the server idle while this process builds requests, and the process idle while the server
 * runs them.
 */
const MAX_BATCH_SIZE = 32;

/** Captured at load time, so that fake timers in a user's tests do not hold back batched calls. */
const atEndOfTurn = setImmediate;

/** The scripts that can be batched, each with the source that is embedded in the batch script. */
const SCRIPTS: readonly (readonly [RedisScript, source: string])[] = [
  [acquireScript, acquireBody],
  [releaseScript, releaseScript.source],
];

/**
 * Runs several scripts in order, each as if it had been called alone. Only the first fencing token is read from the
 * server's clock; later ones increment it.
 *
 * KEYS: the keys of all calls, in order
 * ARGV: for each call, three digits (script number, key count, argument count) followed by its arguments
 * Returns: the reply or the error of each call.
 */
const batchScript = script(
  'batch',
  (reply) => reply,
  nextFence,
  `
local draw_fence, counter, first, last = next_fence
next_fence = function(key)
  if last then
    last = last + 1
  else
    counter, first = key, select(2, draw_fence(key))
    last = first
  end
  return string.format('%.0f', last), last
end

local scripts = {`,
  ...SCRIPTS.flatMap(([, source]) => ['function(KEYS, ARGV)', source, 'end,']),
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
  replies[#replies + 1] = reply
  key, arg = next_key, next_arg
end
if last ~= first then
  redis.call('SET', counter, string.format('%.0f', last))
end
return replies`,
);

const INDEX = new Map(SCRIPTS.map(([{ sha }], index) => [sha, index]));

interface Call {
  /** The script's index in {@link SCRIPTS}. */
  readonly which: number;
  readonly keys: readonly string[];
  readonly args: readonly string[];
  readonly delayed: Delayed;
  readonly resolve: (reply: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Combines the calls of one event loop iteration into a single request, because the client's overhead per request is
 * most of the CPU cost of a lock. A call is sent immediately if no other is in flight, so batching adds no latency to a
 * lone call.
 */
export class ScriptBatches implements ScriptNode {
  #calls: Call[] = [];
  #isCollecting = false;
  readonly #endTurn = (): void => {
    this.#isCollecting = false;
    this.#flush();
  };

  constructor(
    private readonly driver: RedisDriver,
    private readonly connection: Pick<CallConnection, 'inFlight'>,
  ) {}

  /** Loads the batch script into the server's script cache. */
  load(): Promise<unknown> {
    return this.driver.eval(batchScript.source, [], []);
  }

  evalsha(sha: string, keys: readonly string[], args: readonly string[], _: boolean, call: Delayed): Promise<unknown> {
    const which = this.connection.inFlight > 1 ? INDEX.get(sha) : undefined;
    if (which !== undefined) return this.#collect(which, keys, args, call);
    // Send earlier calls first, to preserve the order.
    this.#flush();
    return this.driver.evalsha(sha, keys, args, true);
  }

  eval(source: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    this.#flush();
    return this.driver.eval(source, keys, args);
  }

  replacement(): Promise<boolean> | undefined {
    return this.driver.replacement?.();
  }

  #collect(which: number, keys: readonly string[], args: readonly string[], delayed: Delayed): Promise<unknown> {
    if (!this.#isCollecting) atEndOfTurn(this.#endTurn);
    this.#isCollecting = true;
    return new Promise((resolve, reject) => {
      this.#calls.push({ which, keys, args, delayed, resolve, reject });
      if (this.#calls.length === MAX_BATCH_SIZE) this.#flush();
    });
  }

  #flush(): void {
    const calls = this.#calls;
    if (calls.length === 0) return;
    this.#calls = [];
    const fail = (error: unknown): void => {
      for (const { reject } of calls) reject(error);
    };
    // A disconnected client would queue the batch and send it after the callers have timed out.
    if (!this.driver.ready) {
      fail(new Error('the connection was lost'));
      return;
    }
    const keys: string[] = [];
    const args: string[] = [];
    const now = systemClock.now();
    for (const call of calls) {
      call.delayed.onSent(now);
      args.push(`${call.which + 1}${call.keys.length}${call.args.length}`);
      for (const key of call.keys) keys.push(key);
      for (const arg of call.args) args.push(arg);
    }
    attempt(() => this.driver.evalsha(batchScript.sha, keys, args, true)).then(
      (replies) => settle(calls, replies),
      (error: unknown) => {
        // After NOSCRIPT, each call that has not timed out is retried on its own.
        if (isNoScript(error)) this.load().catch(() => undefined);
        fail(error);
      },
    );
  }
}

function settle(calls: readonly Call[], replies: unknown): void {
  const each = Array.isArray(replies) && replies.length === calls.length ? (replies as readonly unknown[]) : undefined;
  calls.forEach(({ resolve, reject }, index) => {
    // A malformed reply is passed to every caller, whose parser reports it.
    const reply = each === undefined ? replies : each[index];
    if (reply instanceof Error) reject(reply);
    else resolve(reply);
  });
}

import { atEndOfTurn } from '../../../utils/end-of-turn.js';
import { script, type RedisScript } from './redis-script.js';

/** With larger batches, the server and this process would take turns being idle. */
const MAX_BATCH_SIZE = 32;
/** In characters. Replies wait for the whole batch to arrive, so large records would time out on a slow link. */
const MAX_BATCH_LENGTH = 100_000;

export interface BatchScript extends RedisScript {
  readonly members: readonly RedisScript[];
}

interface BatchParts {
  readonly before?: string;
  /** Default: the member's whole source. */
  readonly sourceOf?: (member: RedisScript) => string;
  readonly after?: string;
}

/**
 * Builds a script that runs calls in order, each as if it had been sent alone. There are at most nine members, with at
 * most nine keys and nine arguments each.
 *
 * KEYS: the keys of all calls, in order
 * ARGV: 1 the plan · the arguments of all calls, in order. The plan has three digits for each call: its member number,
 * key count and argument count. `+` repeats the previous call, of which only two keys and one argument are sent anew.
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
local plan, replies, at, key, arg = ARGV[1], {}, 1, 1, 2
local member, keys, args
while at <= #plan do
  local which, key_count, arg_count = string.byte(plan, at, at + 2)
  if which == string.byte('+') then
    keys[1], keys[2], args[1] = KEYS[key], KEYS[key + 1], ARGV[arg]
    at, key, arg = at + 1, key + 2, arg + 1
  else
    local next_key, next_arg = key + key_count - 48, arg + arg_count - 48
    member, keys, args = scripts[which - 48], {unpack(KEYS, key, next_key - 1)}, {unpack(ARGV, arg, next_arg - 1)}
    at, key, arg = at + 3, next_key, next_arg
  end
  local ok, reply = pcall(member, keys, args)
  if not ok and type(reply) == 'string' then
    -- Before Redis 7, an error is a string that starts with the script's line number.
    reply = {err = string.gsub(reply, '^.-user_script:%s*%d+:%s*', '')}
  end
  replies[#replies + 1] = reply or false
end`,
    after,
    'return replies',
  );
  return { ...batch, members };
}

interface BatchedCall {
  readonly script: RedisScript;
  readonly keys: readonly string[];
  readonly args: readonly string[];
  readonly resolve: (reply: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/** Combines the calls of one event loop turn into one request, whose overhead is most of a lock's CPU cost. */
export class ScriptBatches {
  #calls: BatchedCall[] = [];
  #length = 0;

  constructor(
    private readonly script: BatchScript,
    private readonly send: (script: RedisScript, keys: readonly string[], args: readonly string[]) => Promise<unknown>,
  ) {}

  /**
   * Adds a call to the next batch. Returns `undefined` if its script cannot be batched.
   * @param isIdle whether nothing else is in flight. The batch is then sent in a microtask, to add no latency
   */
  add(
    script: RedisScript,
    keys: readonly string[],
    args: readonly string[],
    isIdle: boolean,
  ): Promise<unknown> | undefined {
    if (!this.script.members.includes(script)) return undefined;
    // Not queueMicrotask(), which fake timers replace.
    if (isIdle) void Promise.resolve().then(this.flush);
    else if (this.#calls.length === 0) atEndOfTurn(this.flush);
    for (const { length } of args) this.#length += length;
    return new Promise((resolve, reject) => {
      const size = this.#calls.push({ script, keys, args, resolve, reject });
      if (size === MAX_BATCH_SIZE || this.#length >= MAX_BATCH_LENGTH) this.flush();
    });
  }

  readonly flush = (): void => {
    const calls = this.#calls;
    const [first] = calls;
    if (first === undefined) return;
    this.#calls = [];
    this.#length = 0;
    if (calls.length === 1) {
      this.send(first.script, first.keys, first.args).then(first.resolve, first.reject);
      return;
    }
    this.#sendBatch(calls).then(
      (each) => settle(calls, each),
      (error: unknown) => {
        for (const { reject } of calls) reject(error);
      },
    );
  };

  #sendBatch(calls: readonly BatchedCall[]): Promise<unknown> {
    const keys: string[] = [];
    const args: string[] = [];
    let plan = '';
    calls.forEach((call, index) => {
      if (repeats(call, calls[index - 1])) {
        plan += '+';
        keys.push(call.keys[0] as string, call.keys[1] as string);
        args.push(call.args[0] as string);
      } else {
        plan += `${this.script.members.indexOf(call.script) + 1}${call.keys.length}${call.args.length}`;
        keys.push(...call.keys);
        args.push(...call.args);
      }
    });
    return this.send(this.script, keys, [plan, ...args]);
  }
}

/** Whether two calls differ only in their first two keys and first argument, as is usual for locks. */
function repeats({ script, keys, args }: BatchedCall, previous: BatchedCall | undefined): boolean {
  return script === previous?.script && endAlike(keys, previous.keys, 2) && endAlike(args, previous.args, 1);
}

function endAlike(one: readonly string[], other: readonly string[], from: number): boolean {
  return one.length === other.length && one.length >= from && one.every((each, at) => at < from || each === other[at]);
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

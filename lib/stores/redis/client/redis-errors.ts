import { detailOf, errorOf, LockStoreError, type MessagePart, type Remedy } from '../../../core/errors/index.js';
import type { RedisScript } from './redis-script.js';

// The proxy of Alibaba Cloud inspects the source of each script.
const SCRIPT_CHECK = /bad lua script for redis cluster/i;
// Before Redis 5, a script cannot write after TIME.
const OUTDATED = /Write commands not allowed after non deterministic commands/;

// The wording depends on the version of Redis, and on whether the script has declared the key.
const KEY_DENIED =
  /no permissions to access (one of the keys|a key|the '.*' key)|can't access at least one of the keys/i;

// Errors that a retry cannot fix until the configuration changes.
const PERMANENT = [
  // Before Redis 7, the code of an error in a script follows the script's line number.
  /(^|user_script:\s*\d+: )(WRONGPASS|NOAUTH|NOPERM|NOPROTO|MOVED|CROSSSLOT|WRONGTYPE|DENIED)\b/,
  /^ERR (unknown command|invalid password|invalid username|AUTH |Client sent AUTH|Error compiling script)/i,
  /^ERR Unknown Redis command called from/i,
  /user executing the script can't|ACL failure in script|no permissions to (run|access)/i,
  /ERR syntax error|This Redis command is not allowed from script/,
  SCRIPT_CHECK,
  OUTDATED,
  // A Cluster or Sentinel client has the address of a single server.
  /ERR (This instance has cluster support disabled|unknown command ['`]sentinel)/i,
  // After a failed SELECT, ioredis would continue in database 0.
  /^ERR (DB index is out of range|SELECT is not allowed)/,
];

const PASS_SENTINEL_CLIENT: Remedy = {
  kind: 'sentinel',
  text: 'For Sentinel, redisStore and redisRecords need a client: new Redis({ sentinels, name }) of ioredis, or createSentinel() of node-redis',
};

const ADVICE: readonly (readonly [RegExp, ...MessagePart[]])[] = [
  [/^NOAUTH/, ' (the server requires a password; set it in the url or the client options, not with auth())'],
  [/^WRONGPASS/, ' (the store reads its credentials from the url or the client options; auth() does not change them)'],
  [
    /^ERR unknown command ['`](evalsha|select)\b/i,
    ' (the server is a Sentinel, or has disabled the command. ',
    PASS_SENTINEL_CLIENT,
    ')',
  ],
  [/\bREADONLY\b/, ' (the server is a replica; the address must lead to the primary)'],
  [
    SCRIPT_CHECK,
    ' (the proxy of Alibaba Cloud refuses the scripts; set the instance parameter script_check_enable to 0)',
  ],
  [OUTDATED, ' (the store needs Redis 6.0 or later; upgrade the server)'],
];

/** Retryable, because an address can lead to the old primary for a while after a failover. */
export class WritableReplicaError extends LockStoreError {
  constructor(address: string) {
    super(
      `redis at ${address} is a replica that accepts writes (replica-read-only no). Its primary does not see them, so ` +
        'both would grant the same key. The address must lead to the primary',
    );
  }
}

export function isNoScript(error: unknown): boolean {
  return error instanceof Error && error.message.startsWith('NOSCRIPT');
}

/** Before Redis 7, the code of an error in a script is not at the start. */
export function isReplica(error: unknown): boolean {
  return (
    error instanceof WritableReplicaError ||
    /\b(READONLY|MASTERDOWN|UNBLOCKED)\b|WAIT cannot be used with/.test(messageOf(error))
  );
}

/** Whether an ACL, a proxy or the server has refused the command itself, and not just temporarily. */
export function isRefusal(error: unknown): error is Error {
  return (
    error instanceof Error &&
    (/^(ERR|NOPERM)\b|unsupported|not (allowed|supported)/i.test(error.message) ||
      /^(Reply|Simple)Error$/.test(error.constructor.name)) &&
    !/^(LOADING|BUSY|NOAUTH|CLUSTERDOWN|ERR max number of clients)\b/.test(error.message) &&
    !isReplica(error)
  );
}

export function isSubscribed(error: unknown): boolean {
  return /subscribe/i.test(messageOf(error));
}

export function isWrongType(error: unknown): boolean {
  return /\bWRONGTYPE\b/.test(messageOf(error));
}

/** Whether the client library's own timeout has expired. */
export function isTimeout(error: unknown): boolean {
  return (
    error instanceof Error &&
    !(error instanceof LockStoreError) &&
    /timed out|timeout/i.test(`${error.constructor.name} ${error.message}`)
  );
}

export function isPermanent(error: unknown): boolean {
  const message = messageOf(error);
  return PERMANENT.some((pattern) => pattern.test(message));
}

/** Whether an error reports a missing connection without giving the reason. */
export function isVague(error: unknown): boolean {
  return /^(All sentinels are unreachable|Connection is closed|Failed to refresh slots cache(\.?$|: Connection is closed)|All the root nodes are unavailable)/.test(
    messageOf(error),
  );
}

/** A reset can follow a reply that gives its reason. */
export function isReset(error: unknown): boolean {
  return /^(read|write) (ECONNRESET|EPIPE)|^Socket closed unexpectedly/.test(messageOf(error));
}

export function isMoved(error: unknown): boolean {
  return /^(MOVED|ASK|TRYAGAIN)\b/.test(messageOf(error));
}

interface FailedRequest {
  readonly script?: RedisScript | undefined;
  readonly retryable?: boolean | undefined;
  readonly keyPattern?: string | undefined;
}

export function toLockError(
  error: unknown,
  address: string,
  { script, retryable = !isPermanent(error), keyPattern }: FailedRequest = {},
): LockStoreError {
  if (error instanceof LockStoreError) return error;
  const text = messageOf(error);
  const command = script ? commandOf(text, script) : '';
  const parts = [`redis at ${address}: ${text}${command}`, ...adviceFor(text, keyPattern)];
  return errorOf(LockStoreError, parts, { cause: sanitized(error), retryable });
}

function adviceFor(message: string, keyPattern: string | undefined): MessagePart[] {
  if (keyPattern !== undefined && KEY_DENIED.test(message))
    return [` (the ACL of the Redis user must allow the keys ${keyPattern})`];
  const [, ...advice] = ADVICE.find(([pattern]) => pattern.test(message)) ?? [];
  return advice;
}

/** Returns a copy without the failed command, which for AUTH includes the password. */
export function sanitized(error: unknown): Error | undefined {
  if (error === undefined) return undefined;
  const copy: Error & { code?: unknown } = new Error(messageOf(error));
  if (error instanceof Error) copy.name = error.name;
  const { code } = Object(error) as { code?: unknown };
  if (typeof code === 'string' || typeof code === 'number') copy.code = code;
  return copy;
}

/** Finds the command that failed in a script. Redis reports only the line number. */
function commandOf(message: string, { name, source }: RedisScript): string {
  const line = /user_script:(\d+)/.exec(message)?.[1];
  const command = line && /redis\.call\('(\w+)'/.exec(source.split('\n')[Number(line) - 1] ?? '')?.[1];
  return command ? ` (${command} in the ${name} script)` : '';
}

function messageOf(error: unknown): string {
  const own = detailOf(error);
  // An ioredis cluster keeps the node's error in a separate property.
  const { lastNodeError } = Object(error) as { lastNodeError?: unknown };
  const text = lastNodeError instanceof Error ? `${own.replace(/\.$/, '')}: ${lastNodeError.message}` : own;
  // The error for an unknown command repeats its arguments, which may be secret.
  return text.replace(/,? with args beginning with:[^]*$/, '');
}

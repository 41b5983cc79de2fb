import type { ConfigurableModuleAsyncOptions } from '@nestjs/common';
import { systemClock, type Clock, type RecordStore } from '../core/contract/index.js';
import { DEFAULT_STARTUP_TIMEOUT } from '../core/engine/backend/open-stores.js';
import { DEFAULT_SHUTDOWN_TIMEOUT } from '../core/engine/calls/grace-period.js';
import type { LockTelemetry } from '../core/engine/reporting/lock-telemetry.js';
import { checkFingerprint } from '../core/fingerprint.js';
import {
  hasMethod,
  isObject,
  nested,
  optionError,
  readOptions,
  refuseUnknown,
  requireOptions,
  RETENTION,
  rules,
  type Duration,
  type RulesFor,
  type Values,
} from '../core/options/index.js';
import { checkCodec, DEFAULT_MAX_SIZE, type ResultCodec } from '../core/result-codec.js';
import { show } from '../utils/show.js';
import { SCOPE_EXAMPLE, type IdempotencyScope } from './identity/scope.js';

/** The outcome of a run, as passed to `storeIf`. */
export interface IdempotencyOutcome {
  /** The return value, if the callback returned. */
  readonly result?: unknown;
  /** The error, if the callback threw. */
  readonly error?: unknown;
  /**
   * The status of a route handler's response, unless none was sent for this outcome.
   *
   * It is `undefined` if an interceptor responds before the method has ended, as a timeout does. If that outcome is
   * recorded, its repeats receive status 410.
   */
  readonly status?: number | undefined;
}

export interface IdempotencyOptions<T = unknown> extends ResultCodec<T> {
  /**
   * How long a result is kept and replayed to calls with the same key, at most 365 days. It needs a unit.
   *
   * @default '24h'
   */
  readonly retain?: Duration;
  /**
   * The lease time of a running call, at least 100 ms. The lease is renewed, so this is how long a crashed process
   * blocks the key. Default: the `ttl` of a lock, which is 30 s, or 70 s on Redis Sentinel and Cluster, and 60 s on
   * MongoDB.
   *
   * No call starts while a round trip to the store takes two thirds of it or more. On a SQL store, a call that waits
   * over a third of it for a connection needs another statement, to renew its lease, so raise it if you expect large
   * bursts.
   */
  readonly lockTtl?: Duration;
  /**
   * The maximum time that a call keeps its key, so that a hung callback cannot block it indefinitely. The callback is
   * not interrupted, so **a repeated call can then run it a second time**. A late result is recorded only if no
   * repeat has taken the key over.
   *
   * It counts from the acquisition of the key until the call begins to store its record, so it includes the wait for a
   * `@DistributedLock()` below, and a handler's interceptors. A call that reaches it logs a warning, emits
   * `possibleDuplicate`, and keeps its other locks. A shutdown no longer waits for it. If it fails later, its error is
   * thrown, and the key stays as it is. If it succeeds:
   *
   * - If the key is free, its outcome is recorded as usual.
   * - If a repeat has been recorded, the late call returns that result, but a route sends its own response.
   * - If a repeat is running, the late call waits for it, for the longer of `wait` and `lockTtl`. After that, it
   *   returns its own result without a record.
   *
   * It does not let an interceptor's `retry()` overtake a hung attempt of the same HTTP request, because both would
   * write to one response. Decorate a service method for that.
   *
   * @default Infinity
   */
  readonly maxHold?: Duration;
  /**
   * How long to wait for a call in flight, or for a store that is busy or unavailable, before failing with
   * `IdempotencyConflictError` or `LockUnavailableError`. `0` makes a single attempt. Default: 10 s more than the
   * default of `lockTtl`, so that a repeated call outlasts the lease of a crashed process. For a decorated event
   * handler, it is 5 min.
   *
   * Keep it above `lockTtl` plus the duration of the callback. A repeat that takes over also waits for the locks of the
   * earlier call to expire, unless those have a `wait` of their own. On Redis, only a repeat that has waited for the
   * lease knows that it takes over.
   *
   * A request whose client has disconnected keeps waiting, but newer requests go ahead of it. If the first call leaves
   * no record, one waiting call runs, and the others keep waiting.
   */
  readonly wait?: Duration;
  /**
   * The maximum number of calls in this process that may queue for the key behind the first one. Further calls fail
   * with `IdempotencyConflictError` instead of waiting, or with `LockUnavailableError` if the store is failing.
   *
   * Such a call still receives a record that is complete. A store counts as failing if it has not replied for a second.
   * Set `Infinity` if your own code makes many calls with one key, as in a `Promise.all()` over rows.
   *
   * @default 100
   */
  readonly maxWaiters?: number;
  /**
   * Plain data, such as the payload, that must equal the first call's. Otherwise the call fails with
   * `IdempotencyMismatchError`. A class instance is refused with `LockOptionsError`, because its content may be hidden.
   *
   * The order of properties, and of the entries of maps and sets, does not matter. An `ObjectId` counts as its hex
   * string. A property that is `undefined` counts as absent, so a deploy can add an optional field without a default.
   */
  readonly fingerprint?: unknown;
  /** The name of the record store, if the module has several. @default 'default' */
  readonly store?: string;
  /** A signal that cancels the wait. The call then rejects with the signal's reason. */
  readonly signal?: AbortSignal;
  /**
   * Whether to record the outcome of a callback that has started. If not, the next call runs the callback again.
   * Default: successes. Under a `header()` key, also responses with a 4xx status other than 401, 408, 423, 425, 429 and
   * 499. If it throws, or returns `undefined` or a promise, an error is logged, and the default applies.
   *
   * For example, `({ error }) => !error || error instanceof ConflictException` also records a conflict. Outside HTTP,
   * only Nest's built-in exception classes can be replayed, and after any other error repeats fail with status 410. On
   * a route, a function that requires a successful `status` lets the method run again if an interceptor or the
   * serialization has failed after it.
   */
  readonly storeIf?: (outcome: IdempotencyOutcome) => boolean;
  /**
   * Whether the call may run in a transaction of its caller, although a rollback leaves its record. Set it for work
   * that a rollback does not undo either, such as a charge. Otherwise such a call is refused.
   *
   * A handler under a transaction interceptor does not need it, because its record waits for the commit.
   *
   * @default false
   */
  readonly ignoreTransaction?: boolean;
}

export interface IdempotencyEncryption {
  /**
   * The encryption keys by ID: 32 bytes each, as a Buffer or a base64 string. Keep an old key until its records have
   * expired.
   */
  readonly keys: Readonly<Record<string, Buffer | string>>;
  /**
   * The ID of the key that encrypts new records.
   *
   * To rotate a key, deploy three times. First add the new one to `keys`. Once all instances have it, make it
   * `current`. Once the longest `retain` has passed, remove the old one.
   */
  readonly current: string;
  /**
   * Whether to replay records that were stored before encryption was enabled. Otherwise their repeats fail with status
   * 410. Remove it once they have expired, because anyone who can write to the store can forge such a record.
   *
   * During the deploy that enables encryption, old instances respond to repeats of new records with 410.
   *
   * @default false
   */
  readonly allowUnencrypted?: boolean;
}

export interface IdempotencyModuleOptions extends Pick<
  IdempotencyOptions,
  'retain' | 'lockTtl' | 'maxHold' | 'wait' | 'maxWaiters' | 'storeIf' | 'ignoreTransaction'
> {
  /**
   * The record store, such as `redisRecords({ url })` or `postgresRecords({ pool })`, or an object of named stores that
   * includes `default`.
   *
   * A repeat takes one round trip, and a first run costs about as much as a locked call. Redis and PostgreSQL notify
   * waiting calls, and MySQL, SQLite and MongoDB are polled. A second application on one store needs other operation
   * names, or its own prefix or table.
   */
  readonly records: RecordStore | Readonly<Record<string, RecordStore>>;
  /**
   * Declares that the calls of this module have no key in common with those of another `IdempotencyModule.forRoot()` in
   * the application. Otherwise both must have the same record stores.
   * @default false
   */
  readonly independent?: boolean;
  /**
   * A function of the HTTP request that returns the ID of its caller: the default `scope` of routes and resolvers. A
   * response is replayed only to the same caller. After a deploy that changes its results, a repeat of an earlier
   * request receives status 422, or under `header()` runs the method again.
   */
  readonly scope?: IdempotencyScope;
  /**
   * The largest result or response body that is stored, in bytes of UTF-8. A larger one is returned, and repeated calls
   * fail with status 410.
   *
   * The same happens if the store refuses a record of 64 kB or more, although it still renews the call's lease. A
   * record is a third larger than its result, so MongoDB's limit of 16 MB allows about 12 MB. On MySQL, check
   * `max_allowed_packet`.
   *
   * @default 1_000_000
   */
  readonly maxSize?: number;
  /**
   * Response headers to replay besides `Cache-Control`, `Content-Disposition`, `Content-Language`, `Content-Location`,
   * `Content-Range`, `Content-Type`, `ETag`, `Expires`, `Last-Modified`, `Link`, `Location` and `Vary`. `Set-Cookie` is
   * refused.
   */
  readonly replayHeaders?: readonly string[];
  /**
   * How long the start-up retries a record store that is unreachable or not ready. The first failure after that time
   * ends the start-up, so with `0` nothing is retried. A wrong password, database or option never is.
   *
   * The record stores are opened after the stores of `LockModule`, which has its own limit.
   *
   * @default '30s'
   */
  readonly startupTimeout?: Duration;
  /**
   * Whether to open each record store on first use instead of at bootstrap, so that the application starts even if one
   * is unreachable. A call retries it for up to `wait`, as in any other outage. A wrong password is then noticed only
   * at the first call.
   * @default false
   */
  readonly lazyConnect?: boolean;
  /**
   * How long a call may wait, and how long `app.close()` waits for calls in progress, once the shutdown has begun.
   * @default '8s'
   */
  readonly shutdownTimeout?: Duration;
  /**
   * Whether a SIGTERM that the application does not handle ends the process only once its calls have finished, within
   * `shutdownTimeout`. New calls stay pending meanwhile. `false` applies to `LockModule` too.
   * @default true
   */
  readonly drainOnSigterm?: boolean;
  /**
   * The keys for encrypting stored results with AES-256-GCM, as in `{ keys: { k1 }, current: 'k1' }`. Idempotency keys
   * and fingerprints are not encrypted. Default: no encryption.
   */
  readonly encryption?: IdempotencyEncryption;
  /**
   * The result of `openTelemetry()`, to count calls by outcome, and possible duplicates. Default: none.
   *
   * @experimental The counters can change in any release.
   */
  readonly telemetry?: LockTelemetry;
  /**
   * The clock for waits and renewals, for tests. Pass the same one to `memoryRecords()`. Default: the monotonic clock
   * of the process.
   *
   * @experimental
   */
  readonly clock?: Clock;
  /**
   * Whether a method whose key comes from the request runs without a record if there is no request, for unit tests.
   * Otherwise such a call fails. `testIdempotency()` sets it.
   * @default false
   */
  readonly allowDirectCalls?: boolean;
}

/**
 * The options of `IdempotencyModule.forRootAsync()`. Set `useFactory` to a function that returns the
 * {@link IdempotencyModuleOptions}, or `useClass` or `useExisting` to a class whose `createIdempotencyOptions()` does.
 */
export interface IdempotencyModuleAsyncOptions extends ConfigurableModuleAsyncOptions<
  IdempotencyModuleOptions,
  'createIdempotencyOptions'
> {
  /** Whether the module is global, so that other modules can use it without importing it. Default `true`. */
  readonly isGlobal?: boolean;
}

export const DEFAULT_STORE = 'default';

/** The options that the module sets for all calls, and that a call can override. */
const SHARED_RULES = {
  retain: rules.withDefault('24h', rules.duration(RETENTION)),
  lockTtl: rules.optional(rules.lifetime({ min: 100 })),
  maxHold: rules.withDefault(Infinity, rules.lifetime({ min: 1, infinite: true })),
  wait: rules.optional(rules.duration({ min: 0, infinite: true })),
  // Limited, unlike that of locks: a client chooses how often it repeats a request, and each waiter keeps its payload.
  maxWaiters: rules.withDefault(100, rules.limit),
  ignoreTransaction: rules.withDefault(false, rules.bool),
  storeIf: rules.optional(
    rules.func<(outcome: IdempotencyOutcome) => boolean>('a function that returns true or false'),
  ),
};

const CALL_RULES = {
  ...SHARED_RULES,
  store: rules.optional(rules.storeName),
} satisfies RulesFor<Omit<IdempotencyOptions, 'fingerprint' | 'signal' | keyof ResultCodec>>;

const NEVER_REPLAYED = ['set-cookie', 'connection', 'content-encoding', 'content-length', 'transfer-encoding'];

const isHeaderList = (value: unknown): value is string[] =>
  Array.isArray(value) && value.every((name) => typeof name === 'string' && /^[\w-]+$/.test(name));

const isRecordStore = (value: unknown): value is RecordStore => isObject(value) && hasMethod(value, 'complete');

const MODULE_RULES = {
  ...SHARED_RULES,
  records: (value: unknown, name: string, callSite: string): ReadonlyMap<string, RecordStore> => {
    const stores = new Map(
      Object.entries(isRecordStore(value) ? { default: value } : (Object(value) as Record<string, unknown>)),
    );
    if (stores.has(DEFAULT_STORE) && [...stores.values()].every(isRecordStore))
      return stores as Map<string, RecordStore>;
    const locks = [value, ...stores.values()].find((store) => isObject(store) && hasMethod(store, 'forceRelease'));
    if (locks !== undefined) {
      const { name: store } = locks as { readonly name?: unknown };
      throw optionError(
        callSite,
        `${name} has the lock store ${show(store)}, which keeps no records. Use a record store instead: ` +
          'postgresRecords({ pool }), redisRecords({ url })',
      );
    }
    throw optionError(
      callSite,
      `${name} is ${show(value)}, but must be a record store, such as redisRecords({ url }), or an object of named stores that includes 'default'`,
    );
  },
  scope: rules.optional(
    rules.func<IdempotencyScope>(`a function that identifies the caller, such as ${SCOPE_EXAMPLE}`),
  ),
  independent: rules.withDefault(false, rules.bool),
  maxSize: rules.withDefault(DEFAULT_MAX_SIZE, rules.count(1)),
  replayHeaders: (value: unknown, name: string, callSite: string): string[] => {
    if (value === undefined) return [];
    if (!isHeaderList(value))
      throw optionError(callSite, `${name} is ${show(value)}, but must be a list of header names`);
    const headers = value.map((header) => header.toLowerCase());
    const unsafe = headers.find((header) => NEVER_REPLAYED.includes(header));
    if (unsafe === undefined) return headers;
    throw optionError(
      callSite,
      `${name} contains ${show(unsafe)}, which belongs to one response and is never replayed. Remove it`,
    );
  },
  startupTimeout: rules.withDefault(DEFAULT_STARTUP_TIMEOUT, rules.lifetime({ min: 0 })),
  lazyConnect: rules.withDefault(false, rules.bool),
  shutdownTimeout: rules.withDefault(DEFAULT_SHUTDOWN_TIMEOUT, rules.lifetime({ min: 0 })),
  drainOnSigterm: rules.withDefault(true, rules.bool),
  telemetry: rules.optional(rules.having<LockTelemetry>('the result of openTelemetry()', 'attachIdempotency')),
  clock: rules.withDefault(systemClock, rules.clock),
  allowDirectCalls: rules.withDefault(false, rules.bool),
  // From testIdempotency(). A reset changes the prefix of all record keys, because after a deletion, a call in flight
  // would still block its key and store its record. As an option, it survives a spread that replaces `records`.
  reset: rules.optional(
    rules.check<{ readonly keyPrefix: string }>(
      'the function of testIdempotency()',
      (value) => typeof value === 'function' && 'keyPrefix' in value,
    ),
  ),
  encryption: rules.optional(
    nested('{ keys, current }', {
      keys: rules.must<IdempotencyEncryption['keys']>('an object that maps IDs to keys', () => undefined),
      current: rules.text('the id of a key', /./),
      allowUnencrypted: rules.withDefault(false, rules.bool),
    }),
  ),
} satisfies RulesFor<IdempotencyModuleOptions & { readonly reset?: unknown }>;

export type IdempotencySettings = Values<typeof MODULE_RULES>;
type CallSettings = Values<typeof SHARED_RULES> & { readonly store?: string };

export function readModuleOptions(options: IdempotencyModuleOptions): IdempotencySettings {
  return readOptions(
    { callSite: 'IdempotencyModule', example: '{ records: redisRecords({ url }) }' },
    MODULE_RULES,
    options,
  );
}

const SIGNAL = rules.optional(rules.check<AbortSignal>('an AbortSignal', (value) => value instanceof AbortSignal));

const CALL_EXAMPLE = "{ retain: '24h' }";

/**
 * Returns the `fingerprint` option of `run()`.
 * @throws LockOptionsError if it is a function or a promise, instead of their value
 */
export function readFingerprint(given: IdempotencyOptions, callSite: string): unknown {
  const { fingerprint } = requireOptions(given, callSite, CALL_EXAMPLE) as IdempotencyOptions;
  return checkFingerprint(fingerprint, callSite);
}

/**
 * Validates the other options of a call and merges them with the module defaults.
 *
 * @param ownNames the options that only `run()` or only the decorator has, which the error for a typo lists too
 */
export function readCallOptions(
  defaults: CallSettings,
  given: IdempotencyOptions,
  callSite: string,
  { ownNames = ['signal'], isCall = true } = {},
): CallSettings {
  const { fingerprint: _, signal, serialize, deserialize, ...options } = given;
  checkCodec({ serialize, deserialize }, callSite);
  SIGNAL(signal, 'signal', callSite);
  if (Object.keys(options).length === 0) return defaults;
  const shape = { callSite, example: CALL_EXAMPLE, isCall };
  refuseUnknown(options, shape, [...Object.keys(CALL_RULES), 'fingerprint', 'serialize', 'deserialize', ...ownNames]);
  const set = Object.entries(options).filter(([, value]: [string, unknown]) => value !== undefined);
  const read = readOptions(shape, CALL_RULES, options);
  return { ...defaults, ...Object.fromEntries(set.map(([name]) => [name, read[name as keyof CallSettings]])) };
}

/** @throws LockOptionsError when an option of the decorator is invalid */
export function checkCallOptions(given: IdempotencyOptions, callSite: string): void {
  readCallOptions({} as CallSettings, given, callSite, {
    ownNames: ['name', 'shared', 'scope', 'webhook'],
    isCall: false,
  });
}

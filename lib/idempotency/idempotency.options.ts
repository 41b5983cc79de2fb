import { systemClock, type Clock, type RecordStore } from '../core/contract/index.js';
import {
  hasMethod,
  isObject,
  show,
  nested,
  optionError,
  readOptions,
  requireOptions,
  rules,
  type Duration,
  type RulesFor,
  type Values,
} from '../core/options/index.js';
import { checkCodec, type ResultCodec } from '../core/options/result-codec.js';

/** The outcome of a body, as `storeIf` receives it. */
export interface IdempotencyOutcome {
  /** What the body has returned. */
  readonly result?: unknown;
  /** What it has thrown. */
  readonly error?: unknown;
  /** The status of a route handler's response, unless none was sent for this outcome. */
  readonly status?: number | undefined;
}

export interface IdempotencyOptions<T = unknown> extends ResultCodec<T> {
  /** How long a result is kept, and given to calls with the same key. @default '24h' */
  readonly retain?: Duration;
  /** How long a key stays taken when the process that runs the body has died. It is renewed while the body runs. @default '20s' */
  readonly lockTtl?: Duration;
  /** What a call does while another one with the same key runs: wait for its result, or fail at once. @default 'wait' */
  readonly inFlight?: 'wait' | 'reject';
  /** How long it waits. @default '30s' */
  readonly wait?: Duration;
  /** What a repeated call must have in common with the first one, such as its payload: another value is refused. */
  readonly fingerprint?: unknown;
  /** The name of the store of records, where the module has several. @default 'default' */
  readonly store?: string;
  /** Ends the wait when it aborts, with its own reason. */
  readonly signal?: AbortSignal;
  /**
   * Whether to record the outcome of a body that has started. If not, the next call runs the body again. Default: results, and
   * refusals with a 4xx status other than 401, 408, 423, 425, 429 and 499.
   */
  readonly storeIf?: (outcome: IdempotencyOutcome) => boolean;
}

export interface IdempotencyEncryption {
  /** By an id of your choice: 32 bytes each, as a Buffer or in base64. Old ones are needed for as long as records of theirs are kept. */
  readonly keys: Readonly<Record<string, Buffer | string>>;
  /** The id of the key for new records. */
  readonly current: string;
}

export interface IdempotencyModuleOptions extends Omit<
  IdempotencyOptions,
  'fingerprint' | 'signal' | keyof ResultCodec
> {
  /** Where records are kept: `redisRecords({ url })`, `postgresRecords({ pool })`, …; or several by their names, with one that is called `default`. */
  readonly records: RecordStore | Readonly<Record<string, RecordStore>>;
  /** The largest result that is stored, in bytes. A larger one is returned, and repeated calls fail with status 410. @default 1_000_000 */
  readonly maxSize?: number;
  /** Response headers to replay besides the standard ones, such as `Content-Type` and `Location`. `Set-Cookie` is refused. */
  readonly replayHeaders?: readonly string[];
  /** How long `app.close()` lets running bodies finish, and their results be stored. @default '10s' */
  readonly shutdownTimeout?: Duration;
  /** Encrypts stored results by AES-256-GCM. */
  readonly encryption?: IdempotencyEncryption;
  /** For tests: the clock for waits and renewals. Give `memoryRecords()` the same one. Default: the process's monotonic clock. */
  readonly clock?: Clock;
}

const CALL_RULES = {
  retain: rules.withDefault(24 * 3_600_000, rules.duration({ min: 1 })),
  // Shorter than `wait`: a call that waits takes over from a process that has died.
  lockTtl: rules.withDefault(20_000, rules.duration({ min: 100 })),
  inFlight: rules.withDefault('wait', rules.oneOf('wait', 'reject')),
  wait: rules.withDefault(30_000, rules.duration({ min: 0, infinite: true })),
  store: rules.withDefault('default', rules.storeName),
  storeIf: rules.optional(
    rules.func<(outcome: IdempotencyOutcome) => boolean>('a function that answers true or false'),
  ),
} satisfies RulesFor<Omit<IdempotencyOptions, 'fingerprint' | 'signal' | keyof ResultCodec>>;

const NEVER_REPLAYED = ['set-cookie', 'connection', 'content-encoding', 'content-length', 'transfer-encoding'];

const isHeaderList = (value: unknown): value is string[] =>
  Array.isArray(value) && value.every((name) => typeof name === 'string' && /^[\w-]+$/.test(name));

const isRecordStore = (value: unknown): value is RecordStore => isObject(value) && hasMethod(value, 'complete');

const RULES = {
  ...CALL_RULES,
  records: (value: unknown, name: string, place: string): ReadonlyMap<string, RecordStore> => {
    const stores = new Map(
      Object.entries(isRecordStore(value) ? { default: value } : (Object(value) as Record<string, unknown>)),
    );
    if (stores.has('default') && [...stores.values()].every(isRecordStore)) return stores as Map<string, RecordStore>;
    const locks = [value, ...stores.values()].find((store) => isObject(store) && hasMethod(store, 'forceRelease'));
    if (locks !== undefined) {
      const { name: store } = locks as { readonly name?: unknown };
      throw optionError(
        place,
        `${name} has the lock store ${show(store)}, which keeps no records. Lock there, and keep records in your database or in Redis: ` +
          'postgresRecords({ pool }), redisRecords({ url })',
      );
    }
    throw optionError(
      place,
      `${name} is ${show(value)}, but must be a store of records, such as redisRecords({ url }), or several by their names, one of them 'default'`,
    );
  },
  maxSize: rules.withDefault(1_000_000, rules.count(1)),
  replayHeaders: (value: unknown, name: string, place: string): string[] => {
    if (value === undefined) return [];
    if (!isHeaderList(value)) throw optionError(place, `${name} is ${show(value)}, but must be a list of header names`);
    const headers = value.map((header) => header.toLowerCase());
    const unsafe = headers.find((header) => NEVER_REPLAYED.includes(header));
    if (unsafe === undefined) return headers;
    throw optionError(
      place,
      `${name} contains ${show(unsafe)}, which belongs to one response and is never replayed. Remove it`,
    );
  },
  shutdownTimeout: rules.durationOr('10s', 0),
  clock: rules.withDefault(systemClock, rules.clock),
  encryption: rules.optional(
    nested('{ keys, current }', {
      keys: rules.must<IdempotencyEncryption['keys']>('keys by their ids', () => undefined),
      current: rules.text('the id of a key', /./),
    }),
  ),
} satisfies RulesFor<IdempotencyModuleOptions>;

export type IdempotencySettings = Values<typeof RULES>;
export type CallSettings = Values<typeof CALL_RULES>;

export function readModuleOptions(options: IdempotencyModuleOptions): IdempotencySettings {
  return readOptions({ place: 'IdempotencyModule', example: '{ records: redisRecords({ url }) }' }, RULES, options);
}

const SIGNAL = rules.optional(rules.check<AbortSignal>('an AbortSignal', (value) => value instanceof AbortSignal));

/** The options of a call, over those of the module. */
export function readCallOptions(defaults: CallSettings, given: IdempotencyOptions, place: string): CallSettings {
  const example = "{ retain: '24h' }";
  const { fingerprint, signal, serialize, deserialize, ...options } = requireOptions(
    given,
    place,
    example,
  ) as IdempotencyOptions;
  if (typeof fingerprint === 'function' || fingerprint instanceof Promise) {
    const what = typeof fingerprint === 'function' ? 'function' : 'promise';
    throw optionError(place, `fingerprint is a ${what}, but must be the value to compare`);
  }
  checkCodec({ serialize, deserialize }, place);
  SIGNAL(signal, 'signal', place);
  if (Object.keys(options).length === 0) return defaults;
  const read = readOptions({ place, example }, CALL_RULES, options);
  const set = Object.entries(options).flatMap(([name, value]) => ((value as unknown) === undefined ? [] : [name]));
  return { ...defaults, ...Object.fromEntries(set.map((name) => [name, read[name as keyof CallSettings]])) };
}

/** @throws LockOptionsError for what is wrong in the options of a decorator */
export function checkCallOptions(given: IdempotencyOptions, place: string): void {
  readCallOptions({} as CallSettings, given, place);
}

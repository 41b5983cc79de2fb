import { hostname } from 'node:os';
import type { Clock, LockStore } from './core/contract/index.js';
import { requireSupport } from './core/engine/backend.js';
import { DEFAULT_HAND_OFF } from './core/engine/hand-off.js';
import type { LockTelemetry } from './core/engine/lock.telemetry.js';
import {
  DEFAULT_LOCK_OPTIONS,
  lockRulesBut,
  nested,
  optionError,
  readOptions,
  requireOne,
  resolveOptions,
  rules,
  show,
  type ContendedInfo,
  type Duration,
  type LockOptions,
  type ResolvedLockOptions,
  type Rule,
  type RulesFor,
  type Values,
} from './core/options/index.js';
import { storeRule } from './core/options/store.rule.js';
import type { LockModuleExtras } from './lock.module.js';
import type { ContendedCall } from './nest/decorators/distributed-lock.options.js';
import type { LockErrorAnswer, LockHandling } from './nest/interceptors/lock.handling.js';

/** How long a lock may be passed on within one process before other processes get their turn. */
export interface HandOffOptions {
  /** How many further callers one lease may serve, in turn or as a group of readers: from 0 (none) to 1023. Default 100. */
  readonly max?: number;
  /** For how long after the store granted it. Default 25 ms. */
  readonly time?: Duration;
}

/** What `LockModule.forRoot()` takes: where locks are kept, and the defaults for every lock. */
export interface LockModuleOptions extends Omit<
  LockOptions,
  'signal' | 'store' | 'template' | 'onContended' | 'mode' | 'permits'
> {
  /**
   * As {@link OnContended}; for a method with `@DistributedLock` a function also receives its ExecutionContext, if any, and its
   * arguments. Default `throw`.
   */
  readonly onContended?:
    'throw' | 'skip' | ((info: ContendedInfo & Partial<ContendedCall>, ...args: unknown[]) => unknown);
  /** The store, when there is one. With `enabled: false` it may be left out. */
  readonly store?: LockStore;
  /** Several stores by name; `default`, or the one that `defaultStore` names, serves those who name none. */
  readonly stores?: Readonly<Record<string, LockStore>>;
  readonly defaultStore?: string;
  /** `true` opens a store at its first use instead of at bootstrap, so that an unreachable one is no start-up error. Default `false`. */
  readonly lazyConnect?: boolean;
  /** How long `app.close()` lets running bodies finish under their locks. Default 10 s. */
  readonly shutdownTimeout?: Duration;
  readonly handOff?: HandOffOptions;
  /**
   * Whether `signal` of a decorated method's lock aborts too when the client of its request disconnects. The lock itself
   * stays until the method has ended. Default `false`.
   */
  readonly abortOnDisconnect?: boolean;
  /**
   * What a lock error becomes on its way out of a handler: what this answers is raised instead; `undefined` leaves
   * it to the default of the transport. Default: the transport's own exception, with our code and no key in it.
   */
  readonly errors?: LockErrorAnswer;
  /** What stores and errors show as the holder. Default: host name and process id. */
  readonly instance?: string;
  /** For tests: the clock that the store has too, such as `manualClock()`. Default: the process's monotonic clock. */
  readonly clock?: Clock;
  /** What makes metrics and traces of the locks, such as `openTelemetry()`. Default: none. */
  readonly telemetry?: LockTelemetry;
}

const SHAPE = {
  place: 'LockModule',
  example: '{ store: redisStore({ … }) } or { stores: { default: redisStore({ … }), jobs: … } }',
};
const severalStores: Rule<ReadonlyMap<string, LockStore>> = (value, name, place) => {
  const stores = Object.entries(rules.object(value, name, place));
  if (stores.length === 0) throw optionError(place, `${name} is empty. Give at least one store`);
  return new Map(stores.map(([key, store]) => [key, storeRule(store, `${name}.${key}`, place)]));
};

/** What Nest must know before it asks for the options: see {@link LockModuleExtras}. */
const extra: Rule<undefined> = (value, name, place) => {
  if (value === undefined) return undefined;
  throw optionError(place, `${name} belongs beside useFactory, not in what it returns`);
};

const LOCK_DEFAULTS = lockRulesBut('store', 'signal', 'template', 'mode', 'permits');

const RULES = {
  store: rules.optional(storeRule),
  stores: rules.optional(severalStores),
  defaultStore: rules.optional(rules.storeName),
  lazyConnect: rules.withDefault(false, rules.bool),
  shutdownTimeout: rules.durationOr('10s', 0),
  handOff: rules.withDefault(
    {},
    nested("an object: { max: 100, time: '25ms' }", {
      max: rules.withDefault(DEFAULT_HAND_OFF.max, rules.count(0, 1023)),
      time: rules.withDefault(DEFAULT_HAND_OFF.time, rules.duration({ min: 0, infinite: true })),
    }),
  ),
  abortOnDisconnect: rules.withDefault(false, rules.bool),
  errors: rules.optional(rules.func<LockErrorAnswer>('a function: (error, context) => what to raise instead')),
  instance: rules.withDefault(
    `${hostname()}:${process.pid}`,
    rules.text('a text of 1 to 200 characters', /^.{1,200}$/s),
  ),
  clock: rules.optional(rules.clock),
  telemetry: rules.optional(rules.having<LockTelemetry>('what openTelemetry() returns, with attach()', 'attach')),
  isGlobal: extra,
  interceptor: extra,
  ...LOCK_DEFAULTS,
} satisfies RulesFor<LockModuleOptions & LockModuleExtras>;

type Own = 'lazyConnect' | 'shutdownTimeout' | 'handOff' | 'instance' | 'clock' | 'telemetry';

export interface ResolvedModuleOptions extends Pick<Values<typeof RULES>, Own> {
  readonly stores: ReadonlyMap<string, LockStore>;
  /** With the default store's name filled in. */
  readonly defaults: ResolvedLockOptions & { readonly store: string };
  readonly handling: LockHandling;
}

/** @throws LockOptionsError that names the option, its value and what is allowed */
export function resolveModuleOptions(options: LockModuleOptions): ResolvedModuleOptions {
  const values = readOptions(SHAPE, RULES, options);
  const stores = storesOf(values);
  const given = Object.entries(values).filter(([option]) => option in LOCK_DEFAULTS);
  const defaults = {
    ...resolveOptions(DEFAULT_LOCK_OPTIONS, Object.fromEntries(given), SHAPE.place),
    store: defaultStoreOf(stores, values.defaultStore),
  };
  const [name, store] = [defaults.store, stores.get(defaults.store) as LockStore];
  if (defaults.enabled) requireSupport({ name, store }, defaults, SHAPE.place);
  const { abortOnDisconnect, errors } = values;
  return {
    ...values,
    stores,
    defaults,
    // Where locking is switched off, a store that is out of reach must not keep the application from starting.
    lazyConnect: values.lazyConnect || !defaults.enabled,
    handling: { abortOnDisconnect, errors },
  };
}

async function refuse(): Promise<never> {
  const problem = 'there is no store, since locking is switched off (enabled: false)';
  throw optionError(SHAPE.place, `${problem}. To lock, inspect or release keys, give one: store: redisStore({ … })`);
}

/** Replaces the store where locking is switched off and none is given. */
const noStore: LockStore = {
  name: 'none',
  guarantees: {
    ownership: false,
    fencing: 'none',
    survivesFailover: false,
    fifo: false,
    reach: 'thread',
    expiry: 'lease',
    wakeUp: 'poll',
  },
  modes: ['exclusive'],
  open: refuse,
  acquire: refuse,
  abandon: () => Promise.resolve(),
  inspect: refuse,
  forceRelease: refuse,
  close: () => Promise.resolve(),
};

function storesOf({
  store,
  stores,
  enabled,
}: Pick<Values<typeof RULES>, 'store' | 'stores' | 'enabled'>): ReadonlyMap<string, LockStore> {
  if (enabled === false && store === undefined && stores === undefined) return new Map([['default', noStore]]);
  requireOne({ store, stores }, ['store', 'stores'], SHAPE);
  return stores ?? new Map([['default', store as LockStore]]);
}

function defaultStoreOf(stores: ReadonlyMap<string, LockStore>, given: string | undefined): string {
  const names = [...stores.keys()];
  const known = names.map((name) => `"${name}"`).join(', ');
  if (given !== undefined) {
    if (stores.has(given)) return given;
    throw optionError(SHAPE.place, `defaultStore is ${show(given)}, but the stores are ${known}`);
  }
  if (stores.has('default')) return 'default';
  if (names.length === 1) return names[0] as string;
  throw optionError(
    SHAPE.place,
    `which of the stores ${known} is the default? Name it in defaultStore, or call one "default"`,
  );
}

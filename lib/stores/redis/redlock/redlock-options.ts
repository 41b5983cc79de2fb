import {
  describeUndefinedOption,
  optionError,
  readOptions,
  requireOptions,
  rules,
  type Duration,
  type Rule,
  type RulesFor,
  type Values,
} from '../../../core/options/index.js';
import { show } from '../../../utils/show.js';
import { DATA_LOSS_RULES, type DataLossOptions } from '../../common/data-loss.js';
import type { ClientSource } from '../client/driver-factory.js';
import { readClientSettings, redisUrl } from '../client/redis-address.js';
import { ACCEPTED_CLIENTS, clientProblem, isSentinelClient, type RedisClient } from '../client/redis-client.js';
import { clientsOfInstance, databaseOfInstance, type RedlockInstance } from './redlock-internals.js';

/** The options of `redlockStore()`. Exactly one of `clients`, `urls` and `redlock` is required. */
export interface RedlockStoreOptions extends DataLossOptions {
  /**
   * Your own clients, one for each independent Redis server: ioredis 5 or 6, iovalkey, or node-redis (`redis`) 5 or
   * later. They are the source of the settings: the store opens its own connections with `duplicate()`, and the
   * application may close them at any time. A `keyPrefix` must be the same on all. Sentinel and cluster clients are
   * refused.
   */
  readonly clients?: readonly RedisClient[] | undefined;
  /** One `redis://` or `rediss://` URL for each node. The store closes its clients at shutdown. */
  readonly urls?: readonly (string | URL)[] | undefined;
  /**
   * An existing instance of `redlock` 4 or 5, or of `@sesamecare-oss/redlock`. The store uses its key names and
   * duplicates of its clients, so locks of the instance and locks of the store exclude each other. An even number of
   * nodes and Sentinel clients are accepted, because the old code already locks there. A Sentinel failover can lose a
   * lock.
   *
   * The store does not call the instance, because `redlock` 4 reports a held key and an outage as the same error. It
   * therefore ignores `retryCount`, `retryDelay`, `retryJitter`, `automaticExtensionThreshold`, `driftFactor`, and the
   * listeners for `error` and `clientError`. Use `wait`, `pollInterval`, `renew` and the module's events instead. The
   * store allows for a clock drift of 1% of the `ttl` plus 2 ms, which is the package's default.
   *
   * It rejects an instance with a Cluster client (use `redisStore()`), a custom acquire script, or clients of
   * node-redis 4 or older (pass `urls` with `prefix: ''`). It does not open if the instance's `db` setting, which
   * defaults to 0, differs from the database of its clients.
   */
  readonly redlock?: RedlockInstance | undefined;
  /** Additional options for the clients created from `urls`, such as `tls`, as for `redisStore()`. */
  readonly options?: Readonly<Record<string, unknown>> | undefined;
  /**
   * The prefix of every Redis key, which is followed by a colon. Processes with the same prefix share locks. Nested
   * prefixes, such as `lock` and `lock:jobs`, can collide. With `''`, the Redis key is the lock key itself, as in the
   * `redlock` package, and the holder's label is not stored. With the default, releases are published on
   * `lock::released:KEY`, and forced releases also on `lock::released:`.
   *
   * If Nest's cache uses the same database, end the prefix with a colon, and do not reuse the cache's namespace.
   * `cache.clear()` deletes the keys that start with `<namespace>::`, or without a namespace, those without `::`. With
   * `''`, the cache therefore needs a namespace.
   *
   * @default 'lock:', or '' with `redlock`
   */
  readonly prefix?: string | undefined;
  /**
   * The timeout of one request to one node, and so the longest that a call waits for a node that has just failed. Keep
   * it well below the shortest `ttl`. It also applies with `redlock`, although that package has no such timeout.
   * @default '200ms'
   */
  readonly nodeTimeout?: Duration | undefined;
  /**
   * The interval at which a waiting process polls. Waiters are normally woken by a pub/sub message; polling covers lost
   * messages, and releases by the `redlock` package, which publishes none.
   * @default '1s'
   */
  readonly pollInterval?: Duration | undefined;
  /** The timeout for the first connection to a majority of the nodes. @default '5s' */
  readonly connectTimeout?: Duration | undefined;
}

export const CALL_SITE = 'redlockStore';
const SHAPE = {
  callSite: CALL_SITE,
  example:
    "{ urls: ['redis://a:6379', 'redis://b:6379', 'redis://c:6379'] }, { clients } with your own client for each node, or { redlock } with an instance of the redlock package",
  either: ['clients', 'urls'],
  onlyWithAddress: { options: 'Clients have their own' },
} as const;

const supportedClient = rules.must<RedisClient>(
  ACCEPTED_CLIENTS,
  (client) => clientProblem(client) ?? sentinelProblem(client),
  'If you use another library, install ioredis and pass urls',
);
const nodeClient: Rule<RedisClient> = (value, name, callSite) => {
  if (value === undefined) throw optionError(callSite, describeUndefinedOption(name));
  return supportedClient(value, name, callSite);
};

const RULES = {
  clients: rules.optional(nodes(nodeClient)),
  urls: rules.optional(nodes(redisUrl)),
  redlock: rules.optional(clientsOfInstance),
  options: rules.withDefault({}, rules.object),
  prefix: rules.optional(rules.text('a string without braces or spaces', /^[^{}\s\p{Cs}]*$/u)),
  nodeTimeout: rules.durationOr(200),
  pollInterval: rules.durationOr(1_000),
  connectTimeout: rules.durationOr(5_000),
  ...DATA_LOSS_RULES,
} satisfies RulesFor<RedlockStoreOptions>;

export interface RedlockSettings extends Omit<
  Values<typeof RULES>,
  'clients' | 'urls' | 'redlock' | 'options' | 'prefix'
> {
  readonly prefix: string;
  /** The database in which the `redlock` instance locks, if it selects one itself. */
  readonly database: number | undefined;
  /** The client or URL of each node. */
  readonly sources: readonly ClientSource<RedisClient>[];
}

/** Validates the options and applies the defaults. @throws LockOptionsError */
export function readRedlockOptions(given: RedlockStoreOptions): RedlockSettings {
  const raw = requireOptions(given, CALL_SITE, SHAPE.example);
  const hasInstance = raw['redlock'] !== undefined;
  const conflict = ['clients', 'urls', 'options'].find((name) => hasInstance && raw[name] !== undefined);
  if (conflict !== undefined) {
    throw optionError(
      CALL_SITE,
      `both redlock and ${conflict} are given. Remove ${conflict}: the instance has its own clients`,
    );
  }
  if (!hasInstance && raw['clients'] === undefined && raw['urls'] === undefined && 'redlock' in raw) {
    throw optionError(CALL_SITE, describeUndefinedOption('redlock'));
  }
  const shape = hasInstance ? { callSite: CALL_SITE, example: SHAPE.example } : SHAPE;
  const { redlock, clients = redlock, urls = [], options, prefix, ...settings } = readOptions(shape, RULES, given);
  return {
    ...settings,
    prefix: prefix ?? (hasInstance ? '' : 'lock:'),
    database: databaseOfInstance(raw['redlock']),
    sources:
      clients?.map((client) => ({ client })) ??
      urls.map((url, index) => readClientSettings(url, options, CALL_SITE, `urls[${index}]`)),
  };
}

/** Returns a rule for an odd number of distinct nodes. */
function nodes<T>(each: Rule<T>): Rule<readonly T[]> {
  return (value, name, callSite) => {
    if (!Array.isArray(value)) {
      throw optionError(callSite, `${name} is ${show(value)}, but must be an array, with one entry for each node`);
    }
    const list = value.map((item, index) => each(item, `${name}[${index}]`, callSite));
    // A single node is allowed, to share locks with the redlock package during a migration.
    if (list.length % 2 === 0) {
      throw optionError(
        callSite,
        `${name} names ${list.length} nodes, but a quorum needs an odd number, 3 or more: ` +
          'an even number tolerates no more failures than one node fewer. For a single Redis server, use redisStore',
      );
    }
    const twice = list.findIndex((node, index) => list.indexOf(node) !== index);
    if (twice === -1) return list;
    throw optionError(callSite, `${name}[${twice}] is in the list twice. Each node must be a separate Redis server`);
  };
}

/** Rejects Sentinel clients: a promoted replica may lack a vote of the old primary, and grant it a second time. */
function sentinelProblem(client: unknown): string | undefined {
  return isSentinelClient(client) ? 'a Sentinel client, whose primary can change' : undefined;
}

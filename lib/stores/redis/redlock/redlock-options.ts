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
   * An existing client of ioredis, iovalkey or node-redis for each independent server, but not for Sentinel or Cluster.
   * The store opens its own connections with their options. A `keyPrefix` must be the same on all.
   */
  readonly clients?: readonly RedisClient[] | undefined;
  /** One `redis://` or `rediss://` URL for each node. */
  readonly urls?: readonly (string | URL)[] | undefined;
  /**
   * An instance of `redlock` 4 or 5, or of `@sesamecare-oss/redlock`. The store uses its key names and duplicates of
   * its clients, so their locks exclude each other. An even number of nodes and Sentinel clients are accepted, although
   * a Sentinel failover can lose a lock.
   *
   * The store never calls the instance, because `redlock` 4 reports a held key and an outage alike. Its retry,
   * extension and drift settings and its listeners therefore have no effect: use `wait`, `pollInterval`, `renew` and
   * the module's events. With clients of node-redis 4, pass `urls` and `prefix: ''` instead. A Cluster client or a
   * custom acquire script is refused.
   */
  readonly redlock?: RedlockInstance | undefined;
  /** Additional options for the clients created from `urls`, such as `tls`, as for `redisStore()`. */
  readonly options?: Readonly<Record<string, unknown>> | undefined;
  /**
   * The prefix of every key and channel, to which a colon is added. Processes with the same prefix share locks. Nested
   * prefixes, such as `lock` and `lock:jobs`, can collide. With `''`, keys are named as in the `redlock` package, and
   * the holder's label is not stored.
   * @default 'lock:', or '' with `redlock`
   */
  readonly prefix?: string | undefined;
  /**
   * The timeout of one request to one node, and so the longest that a failed node delays a request. It also applies
   * with `redlock`. Keep it well below the shortest `ttl`.
   * @default '200ms'
   */
  readonly nodeTimeout?: Duration | undefined;
  /**
   * How often a waiter polls, for lost notifications and for releases by the `redlock` package, which publishes none.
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
  /** The database that the `redlock` instance selects, if any. */
  readonly database: number | undefined;
  readonly sources: readonly ClientSource<RedisClient>[];
}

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

/** A promoted replica may lack a vote of the old primary, and grant it a second time. */
function sentinelProblem(client: unknown): string | undefined {
  return isSentinelClient(client) ? 'a Sentinel client, whose primary can change' : undefined;
}

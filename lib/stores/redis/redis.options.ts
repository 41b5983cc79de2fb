import {
  nested,
  optionError,
  readOptions,
  rules,
  serverUrl,
  show,
  type Duration,
  type RulesFor,
  type Values,
} from '../../core/options/index.js';
import type { ClientSource } from '../redis-client/driver-of.js';
import {
  ACCEPTED_GROUPS,
  groupProblem,
  isIoredisCluster,
  isNodeRedisCluster,
  type RedisClient,
  type RedisGroup,
} from '../redis-client/redis.client.js';
import { REDIS_URL } from '../redis-client/redis.url.js';
import type { WaitReplicas } from './redis.replicas.js';

/** How to reach Redis: exactly one of `client` and `url`. */
export interface RedisStoreOptions {
  /**
   * A client of your own: ioredis 5 or 6, iovalkey, or node-redis (`redis`) 5 or later; for several nodes a `Cluster` of ioredis, or
   * what `createSentinel()` or `createCluster()` of redis 6 return. It stays yours: it is never closed, and its options
   * are never changed. One further connection is opened with its `duplicate()`, for several nodes one client that does all.
   * If its server is demoted or its connection falls silent, the store continues on another duplicate.
   */
  readonly client?: RedisClient | RedisGroup | undefined;
  /** `redis://` or `rediss://`. The store makes its own client of ioredis or redis, and closes it at shutdown. */
  readonly url?: string | URL | undefined;
  /** Further options for the client that is made for `url`, in its library's own form, such as `tls`. */
  readonly options?: Readonly<Record<string, unknown>> | undefined;
  /**
   * What every key and channel begins with. Processes share locks when they share it. No prefix may begin with another
   * and a colon: `lock` and `lock:jobs` would meet. @default 'lock'
   */
  readonly prefix?: string | undefined;
  /** How long one request may take before Redis counts as unavailable. @default '1s' */
  readonly commandTimeout?: Duration | undefined;
  /** How often a waiting process looks by itself. It is woken by a message; this bounds what a lost message costs. @default '1s' */
  readonly pollInterval?: Duration | undefined;
  /** How long a lock stays reserved for a waiting process that was woken and has not answered yet. @default '1s' */
  readonly claimTtl?: Duration | undefined;
  /** How long the first connection may take. @default '5s' */
  readonly connectTimeout?: Duration | undefined;
  /**
   * A lock counts once so many replicas have it, and a renewal likewise: they are asked with WAIT, for `timeout` (default '100ms')
   * at most. Where fewer answer, acquiring fails with `LockUnavailableError`. It makes it rare that a failover forgets a
   * lock, not impossible: Redis may promote a replica that did not confirm. It costs a round trip between the servers for each lock, and the store
   * takes a connection of its own for it, on which locks are confirmed one after the other.
   *
   * `false`: say that it is known what a failover may cost, so that nobody is warned of it at start.
   * @default undefined
   */
  readonly waitReplicas?: { readonly count: number; readonly timeout?: Duration | undefined } | false | undefined;
}

const SHAPE = {
  place: 'redisStore',
  example: "{ url: 'redis://localhost:6379' }, or { client } with a client of your own",
  either: ['client', 'url'],
  onlyWithAddress: { options: 'A client has its own' },
} as const;

const replicas = nested('{ count, timeout } or false', {
  count: rules.count(1, Infinity, ': how many replicas must have a lock'),
  timeout: rules.durationOr(100, 1),
});
const RULES = {
  client: rules.optional(rules.must<RedisClient | RedisGroup>(ACCEPTED_GROUPS, groupProblem)),
  url: rules.optional(serverUrl(REDIS_URL)),
  options: rules.withDefault({}, rules.object),
  prefix: rules.withDefault(
    'lock',
    rules.text('a text that is not empty and has no braces and no spaces', /^[^{}\s\p{Cs}]+$/u),
  ),
  commandTimeout: rules.durationOr(1_000),
  pollInterval: rules.durationOr(1_000),
  claimTtl: rules.durationOr(1_000),
  connectTimeout: rules.durationOr(5_000),
  waitReplicas: (value, name, place) => (value === undefined || value === false ? value : replicas(value, name, place)),
} satisfies RulesFor<RedisStoreOptions>;

export interface RedisSettings extends Omit<Values<typeof RULES>, 'client' | 'url' | 'options' | 'waitReplicas'> {
  readonly source: ClientSource<RedisClient | RedisGroup>;
  readonly waitReplicas: WaitReplicas | undefined;
  /** Whether it was said what a failover may cost. */
  readonly asked: boolean;
}

/** @throws LockOptionsError */
export function readRedisOptions(given: RedisStoreOptions, place: string = SHAPE.place): RedisSettings {
  const { client, url, options, waitReplicas, ...settings } = readOptions({ ...SHAPE, place }, RULES, given);
  if (waitReplicas) refuseKeyPrefix(client);
  return {
    ...settings,
    source: client === undefined ? { url: url as string, options } : { client },
    waitReplicas: waitReplicas || undefined,
    asked: waitReplicas !== undefined,
  };
}

function refuseKeyPrefix(client: object | undefined): void {
  if (!isIoredisCluster(client) && !isNodeRedisCluster(client)) return;
  const { options, _keyPrefix } = client as { options?: { keyPrefix?: unknown }; _keyPrefix?: unknown };
  const keyPrefix = options?.keyPrefix ?? _keyPrefix;
  if (!keyPrefix) return;
  throw optionError(
    SHAPE.place,
    `waitReplicas does not go with the keyPrefix ${show(keyPrefix)} of a cluster's client: the prefix is known to the cluster alone, and ` +
      'replicas are asked at the node. Use the option prefix of the store, and a client without keyPrefix',
  );
}

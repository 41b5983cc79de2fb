import {
  isObject,
  nested,
  optionError,
  readOptions,
  rules,
  type Duration,
  type RulesFor,
  type Values,
} from '../../../core/options/index.js';
import { show } from '../../../utils/show.js';
import { DATA_LOSS_RULES, type DataLossOptions } from '../../common/data-loss.js';
import type { ClientSource } from '../client/driver-factory.js';
import { appliedKeyPrefix } from '../client/node-redis-internals.js';
import { readClientSettings, redisUrl } from '../client/redis-address.js';
import {
  ACCEPTED_GROUPS,
  groupProblem,
  isIoredisCluster,
  isNodeRedisCluster,
  type NodeRedisGroup,
  type RedisClient,
  type RedisGroup,
} from '../client/redis-client.js';

/** The options of {@link redisStore}. Exactly one of `client`, `url` and `options.host` is required. */
export interface RedisStoreOptions extends DataLossOptions {
  /**
   * An existing client: ioredis 5 or 6, iovalkey, or node-redis (`redis`) 5 or later. An ioredis `Cluster`,
   * `createSentinel()` of node-redis 6 and `createCluster()` of node-redis 6.2 or later are also accepted.
   *
   * The client is the source of the settings. The store opens its own connections with `duplicate()`, and does not
   * open if they reach another database than the client. It never connects, changes or closes the client, and the
   * application may close it at any time.
   *
   * The type also admits the cluster and Sentinel clients of node-redis 5, because Keyv declares its client as a union
   * with them. They are refused at start-up.
   */
  readonly client?: RedisClient | RedisGroup | Omit<NodeRedisGroup, 'duplicate' | 'isReady'> | undefined;
  /**
   * A `redis://` or `rediss://` URL, whose query may have `db` and `family`. The store creates its own ioredis or
   * node-redis client, and closes it at shutdown.
   */
  readonly url?: string | URL | undefined;
  /**
   * Without `url`: the address, as `{ host, port, family, username, password, db, tls }`. These have the format of
   * ioredis, and mean the same with node-redis. `port` defaults to 6379 if it is left out, and may be a string. With
   * `url`, they add what it lacks, and must not contradict it.
   *
   * Other options that affect the server, the key names or the credentials, such as `socket`, `database` and
   * `keyPrefix`, are refused. The remaining ones have the format of the installed client library.
   */
  readonly options?: object | undefined;
  /** The prefix of all keys and channels. Processes with the same prefix share their locks. @default 'lock' */
  readonly prefix?: string | undefined;
  /**
   * How long a request waits for the connection, and then for its reply, before Redis counts as unavailable.
   * @default '1s'
   */
  readonly commandTimeout?: Duration | undefined;
  /**
   * The interval at which a waiter polls. Messages wake waiters; polling limits the delay after a lost message.
   * While messages do not arrive, a waiter polls at least every 250 ms.
   * @default '1s'
   */
  readonly pollInterval?: Duration | undefined;
  /** How long a lock stays reserved for a waiter that has been woken but has not confirmed it yet. @default '1s' */
  readonly reservationTtl?: Duration | undefined;
  /** The timeout of the first connection. @default '5s' */
  readonly connectTimeout?: Duration | undefined;
  /**
   * By default, each grant, renewal and completed record waits for one replica while the primary has one that keeps
   * up, and goes on without otherwise. That costs a round trip to the replica, and makes it rare that a failover loses
   * a write, but not impossible. `false` turns the waiting off.
   *
   * With `{ count }`, that many replicas must confirm within `timeout` (default `'100ms'`). If fewer do, the call fails
   * with `LockUnavailableError`, and the store does not open.
   * @default undefined
   */
  readonly waitReplicas?: { readonly count: number; readonly timeout?: Duration | undefined } | false | undefined;
}

const SHAPE = {
  callSite: 'redisStore',
  example:
    "{ url: 'redis://localhost:6379' }, { options: { host, port, password } }, or { client } with a client of your own",
  either: ['client', 'url'],
  onlyWithAddress: { options: 'A client has its own' },
} as const;

const replicas = nested('{ count, timeout } or false', {
  count: rules.count(1, Infinity, ': the number of replicas that must confirm a write'),
  timeout: rules.durationOr(100, 1),
});
const RULES = {
  client: rules.optional(
    rules.must<RedisClient | RedisGroup>(
      ACCEPTED_GROUPS,
      groupProblem,
      'If you use another library, install ioredis and pass url',
    ),
  ),
  url: rules.optional(redisUrl),
  options: rules.withDefault({}, rules.object),
  prefix: rules.withDefault('lock', rules.text('a non-empty string without braces or spaces', /^[^{}\s\p{Cs}]+$/u)),
  commandTimeout: rules.durationOr(1_000),
  pollInterval: rules.durationOr(1_000),
  reservationTtl: rules.durationOr(1_000),
  connectTimeout: rules.durationOr(5_000),
  waitReplicas: (value, name, callSite) =>
    value === undefined || value === false ? value : replicas(value, name, callSite),
  ...DATA_LOSS_RULES,
} satisfies RulesFor<RedisStoreOptions>;

export interface RedisSettings extends Omit<Values<typeof RULES>, 'client' | 'url' | 'options'> {
  readonly source: ClientSource<RedisClient | RedisGroup>;
}

/** @throws LockOptionsError */
export function readRedisOptions(given: RedisStoreOptions, callSite: string = SHAPE.callSite): RedisSettings {
  const isAddressInOptions =
    isObject(given) && (given.client ?? given.url) === undefined && 'host' in (Object(given.options) as object);
  const shape = isAddressInOptions ? { callSite, example: SHAPE.example } : { ...SHAPE, callSite };
  const { client, url, options, ...settings } = readOptions(shape, RULES, given);
  if (settings.waitReplicas) refuseKeyPrefix(client, callSite);
  return {
    ...settings,
    source: client === undefined ? readClientSettings(url, options, callSite) : { client },
  };
}

function refuseKeyPrefix(client: object | undefined, callSite: string): void {
  let keyPrefix: unknown = '';
  if (isIoredisCluster(client)) keyPrefix = (client.options as { keyPrefix?: unknown }).keyPrefix ?? '';
  else if (isNodeRedisCluster(client)) keyPrefix = appliedKeyPrefix(client);
  if (keyPrefix === undefined) {
    throw optionError(
      callSite,
      'waitReplicas needs the keyPrefix of a cluster client, which cannot be read in this version of node-redis. Use the tested version, 6.4',
    );
  }
  if (!keyPrefix) return;
  throw optionError(
    callSite,
    `waitReplicas.count cannot be combined with the keyPrefix ${show(keyPrefix)} of a cluster client: it sends commands directly ` +
      'to a node, which bypasses keyPrefix. Remove waitReplicas. The store then waits for one replica while there is one',
  );
}

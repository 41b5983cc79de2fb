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
   * An existing client: ioredis 5 or 6, iovalkey, or node-redis (`redis`) 5 or later. A `Cluster` of ioredis or
   * iovalkey, `createSentinel()` of node-redis 6 or later, and `createCluster()` of node-redis 6.2 or later are also
   * accepted. With `@nestjs-modules/ioredis`, inject `getRedisConnectionToken()`. With Keyv, pass
   * `await keyvRedis.getClient()`.
   *
   * The client is the source of the settings, including its `keyPrefix`. The store opens its own connections with
   * `duplicate()`. It never connects, changes or closes the client, and the application may close it at any time.
   *
   * Each new connection uses the client's current credentials, such as a token of AWS IAM or Microsoft Entra ID. The
   * store does not authenticate an open connection again. While the token is invalid, it cannot reconnect, and calls
   * fail with `LockUnavailableError`.
   *
   * At start-up, the store sends one command through the client, and does not open if that reaches another database or
   * gets no reply. The check is skipped if the client is not connected within `connectTimeout`. A later `select()` is
   * not noticed, and does not move the locks.
   *
   * With a cluster client, the store has its two connections to each primary. With Sentinel, it also connects to the
   * sentinels. The start-up log lacks the address and database of a Sentinel or cluster client of node-redis.
   *
   * If a sentinel or a node of a cluster is silent when the store connects, it asks the next:
   *
   * - ioredis does so after `sentinelCommandTimeout`, for which the store's default is 1.5 s, or in a cluster after
   *   `slotsRefreshTimeout`.
   * - node-redis does so in a cluster after 1.5 s, unless the root nodes have their own `connectTimeout` or
   *   `socketTimeout`. With Sentinel, it needs the timeouts in the guide "Redis topologies".
   *
   * The type also admits the cluster and Sentinel clients of node-redis 5, because Keyv declares its client as a union
   * with them. They are refused at start-up.
   */
  readonly client?: RedisClient | RedisGroup | Omit<NodeRedisGroup, 'duplicate' | 'isReady'> | undefined;
  /**
   * A `redis://` or `rediss://` URL, whose query may have `db` and `family`, or `unix:///path?db=0` for a Unix socket.
   * It must lead to the primary, and not to a sentinel. On a replica, even one that accepts writes, the start-up
   * retries and then fails, also with `allowDataLoss`.
   *
   * The store creates its own client, and closes it at shutdown. It uses ioredis, or node-redis if ioredis is missing
   * or older than 5.3. If ioredis is installed but cannot be loaded, the store reports that error.
   */
  readonly url?: string | URL | undefined;
  /**
   * Without `url`: the address, as `{ host, port, family, username, password, db, tls }`. These have the format of
   * ioredis, and mean the same with node-redis. `port` defaults to 6379 if it is left out, but an undefined or empty
   * `host` or `port` is refused. `port` and `db` may be strings. With `url`, they add what it lacks, and must not
   * contradict it.
   *
   * Other options that affect the server, the key names or the credentials, such as `socket`, `database` and
   * `keyPrefix`, are refused. The remaining ones have the format of the installed client library. The store overrides
   * those for reconnecting and for command timeouts.
   */
  readonly options?: object | undefined;
  /**
   * The prefix of all keys and channels. Processes with the same prefix share their locks. With the default,
   * `redisStore()` uses these names in Redis:
   *
   * - `{lock::KEY}`: the owner token, the fencing token and the name of the holder's process. It expires with the lock.
   * - `{lock::KEY}:holders`: the holders of a shared lock or of permits. `{lock::KEY}` is then `*`.
   * - `{lock::KEY}:queue`: the waiting requests.
   * - `{lock}::fence`: the last fencing token, without an expiry. A cluster has `{lock#N}::fence` for each slot in use.
   * - The channels `lock:wake:<id>`, which notifies one process, and `lock:wake:all`, which announces forced releases.
   *
   * If another program overwrites a lock's key with another data type, the holder loses that lock, and new calls for it
   * fail. `cache.clear()` of Nest's cache deletes no locks with the defaults of `@keyv/redis`. If you have changed its
   * `noNamespaceAffectsAll` or `keyPrefixSeparator`, give the cache a namespace or its own database.
   * @default 'lock'
   */
  readonly prefix?: string | undefined;
  /**
   * How long a request waits for the connection, and then for its reply, before Redis counts as unavailable. After a
   * timeout, the store sends nothing more to that server until it replies or the client reconnects, so that requests do
   * not pile up.
   *
   * A burst of large records can take longer than this to send. For `redisRecords()`, a request therefore times out
   * only when no request has had a reply for this long. That does not apply to a cluster client or to node-redis with
   * Sentinel, where you have to raise this option and `lockTtl` instead.
   * @default '1s'
   */
  readonly commandTimeout?: Duration | undefined;
  /**
   * The interval at which a waiter polls. Messages wake waiters; polling limits the delay after a lost message.
   *
   * While messages do not arrive, the first waiter polls after 10 ms, and every 250 ms once the queue has not moved for
   * a second. The interval never exceeds this option, or a quarter of `reservationTtl`. The store retries its
   * subscription at intervals of up to 10 s, and logs when messages arrive again.
   * @default '1s'
   */
  readonly pollInterval?: Duration | undefined;
  /**
   * How long a lock stays reserved for a waiter that has been woken but has not confirmed it yet. After that, the
   * waiter loses its turn.
   *
   * A release normally skips waiters that are no longer connected. On a cluster, a waiter that has just crashed can
   * delay the next by this time plus `pollInterval`. Without pub/sub, each one that has crashed within the last five
   * poll intervals delays the next by this time.
   * @default '1s'
   */
  readonly reservationTtl?: Duration | undefined;
  /** The timeout of the first connection. @default '5s' */
  readonly connectTimeout?: Duration | undefined;
  /**
   * By default, each grant, renewal, transfer and completed record waits up to 500 ms for one replica while the primary
   * has one that keeps up, and goes on without otherwise. That costs a round trip to the replica, which concurrent
   * calls share, and makes it rare that a failover loses a write, but not impossible. `false` turns the waiting off.
   *
   * The default has these limits:
   *
   * - A call can be held up by the `WAIT` of another. If its `wait` ends meanwhile, it gets up to 1.2 s more.
   * - A lease shorter than 1 s, or than six round trips to the replica, does not wait, because it could expire
   *   meanwhile.
   * - A new replica is noticed within a second. If the user may not run `INFO`, a busy store can take minutes, and a
   *   start-up without a replica takes 500 ms longer.
   *
   * With `{ count }`, that many replicas must confirm within `timeout` (default `'100ms'`). If fewer do, the call
   * retries until its `wait` ends, releases the key, and fails with `LockUnavailableError`. The store does not open
   * with fewer replicas, with a cluster client that has a `keyPrefix`, or on a service that lacks `WAIT` or
   * `CLIENT INFO`, such as ElastiCache Serverless.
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

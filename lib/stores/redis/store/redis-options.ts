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
   * An existing client of ioredis, iovalkey or node-redis, also for Sentinel or Cluster. With
   * `@nestjs-modules/ioredis`, inject `getRedisConnectionToken()`. With Keyv, pass `await keyvRedis.getClient()`.
   *
   * The store opens its own connections with the client's options, including its `keyPrefix` and its current
   * credentials. In a cluster, it connects twice to each primary. It never connects, changes or closes the client. If
   * the client is connected at start-up, one command checks that both use the same database. A later `select()` does
   * not move the locks.
   *
   * The type also admits the Cluster and Sentinel clients of node-redis 5, for Keyv's sake, but they are refused.
   */
  readonly client?: RedisClient | RedisGroup | Omit<NodeRedisGroup, 'duplicate' | 'isReady'> | undefined;
  /**
   * A `redis://` or `rediss://` URL, whose query may have `db` and `family`, or `unix:///path?db=0`. It must lead to
   * the primary, not to a replica or a sentinel. The store creates its own client with ioredis, or with node-redis if
   * ioredis is missing or older than 5.3.
   */
  readonly url?: string | URL | undefined;
  /**
   * The address, as `{ host, port, family, username, password, db, tls }` in the format of ioredis, even with
   * node-redis. Beside `url`, these add what it lacks, and must not contradict it. `port` defaults to 6379. `port` and
   * `db` may be strings.
   *
   * Other options go to the installed client library. The store overrides those for reconnecting and command timeouts,
   * and refuses those that affect the server, the key names or the credentials.
   */
  readonly options?: object | undefined;
  /**
   * The prefix of all keys and channels. Processes with the same prefix share their locks. The default gives these
   * names:
   *
   * - `{lock::KEY}`: the lock, with `{lock::KEY}:queue` for its waiters and `{lock::KEY}:holders` for shared holders.
   * - `{lock}::fence`, or `{lock#N}::fence` in a cluster: the last fencing token, which never expires.
   * - `lock:wake:<id>` and `lock:wake:all`: the channels.
   *
   * @default 'lock'
   */
  readonly prefix?: string | undefined;
  /**
   * How long a request waits for the connection, and then for its reply, before Redis counts as unavailable.
   *
   * A burst of large records can take longer to send, so each reply restarts the timeouts of `redisRecords()`. It
   * cannot do so with a cluster client, or node-redis with Sentinel: there, raise this option and `lockTtl`.
   * @default '1s'
   */
  readonly commandTimeout?: Duration | undefined;
  /**
   * How often a waiter polls, in case a notification was lost. Without pub/sub, it polls every 10 to 250 ms, but the
   * interval never exceeds this option, or a quarter of `reservationTtl`.
   * @default '1s'
   */
  readonly pollInterval?: Duration | undefined;
  /**
   * How long a released lock stays reserved for the next waiter, which then loses its turn. In a cluster or without
   * pub/sub, each waiter that has just crashed delays the others by this time, plus up to one poll.
   * @default '1s'
   */
  readonly reservationTtl?: Duration | undefined;
  /** The timeout of the first connection. @default '5s' */
  readonly connectTimeout?: Duration | undefined;
  /**
   * How many replicas must confirm each grant, renewal, transfer and completed record, so that a failover rarely loses
   * it.
   *
   * - By default, the store waits up to 500 ms for one replica, and goes on without it if it falls behind. A call whose
   *   `wait` ends meanwhile gets up to 1.2 s more. Leases under 1 s or six round trips to the replica do not wait,
   *   because they could expire meanwhile.
   * - With `{ count }`, that many must confirm within `timeout` (default `'100ms'`), or the call retries until its
   *   `wait` ends, and fails with `LockUnavailableError`. This needs `WAIT`, `CLIENT INFO` and, on a cluster client, no
   *   `keyPrefix`.
   * - `false` turns the waiting off.
   *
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
  readonly callSite: string;
}

export function readRedisOptions(given: RedisStoreOptions, callSite: string = SHAPE.callSite): RedisSettings {
  const isAddressInOptions =
    isObject(given) && (given.client ?? given.url) === undefined && 'host' in (Object(given.options) as object);
  const shape = isAddressInOptions ? { callSite, example: SHAPE.example } : { ...SHAPE, callSite };
  const { client, url, options, ...settings } = readOptions(shape, RULES, given);
  if (settings.waitReplicas) refuseKeyPrefix(client, callSite);
  const source = client === undefined ? readClientSettings(url, options, callSite) : { client };
  return { ...settings, source, callSite };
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

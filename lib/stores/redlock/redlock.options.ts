import {
  optionError,
  readOptions,
  rules,
  serverUrl,
  show,
  type Duration,
  type Rule,
  type RulesFor,
  type Values,
} from '../../core/options/index.js';
import type { ClientSource } from '../redis-client/driver-of.js';
import { ACCEPTED_CLIENTS, clientProblem, type RedisClient } from '../redis-client/redis.client.js';
import { REDIS_URL } from '../redis-client/redis.url.js';

/** How to reach the nodes: exactly one of `clients` and `urls`, one for each node. */
export interface RedlockStoreOptions {
  /**
   * Clients of your own, one for each independent Redis: of ioredis 5 or 6, iovalkey, or node-redis (`redis`) 5 or later. They
   * stay yours: none is ever closed, and their options are never changed. One further connection is opened to each
   * node with `duplicate()`.
   */
  readonly clients?: readonly RedisClient[] | undefined;
  /** `redis://` or `rediss://`, one for each node. The store makes its own clients, and closes them at shutdown. */
  readonly urls?: readonly (string | URL)[] | undefined;
  /** Further options for the clients that are made for `urls`, in their library's own form, such as `tls`. */
  readonly options?: Readonly<Record<string, unknown>> | undefined;
  /**
   * What every name begins with, before a colon. Processes share locks when they share it. With `''` a key's name is
   * the key and nothing else is written: share locks with the `redlock` package that way. @default 'lock'
   */
  readonly prefix?: string | undefined;
  /** How long one node may take to answer before it counts as failed. Keep it well below the shortest `ttl`. @default '200ms' */
  readonly nodeTimeout?: Duration | undefined;
  /**
   * How often a waiting process looks by itself. It is woken by messages; this bounds what a lost one costs, and a
   * release by the `redlock` package, which sends none. @default '1s'
   */
  readonly pollInterval?: Duration | undefined;
  /** How long the first connection to a majority may take. @default '5s' */
  readonly connectTimeout?: Duration | undefined;
}

export const PLACE = 'redlockStore';
const SHAPE = {
  place: PLACE,
  example:
    "{ urls: ['redis://a:6379', 'redis://b:6379', 'redis://c:6379'] }, or { clients } with one of your own for each node",
  either: ['clients', 'urls'],
  onlyWithAddress: { options: 'Clients have their own' },
} as const;

const RULES = {
  clients: rules.optional(
    nodes(rules.must<RedisClient>(ACCEPTED_CLIENTS, (client) => clientProblem(client) ?? sentinelProblem(client))),
  ),
  urls: rules.optional(nodes(serverUrl(REDIS_URL))),
  options: rules.withDefault({}, rules.object),
  prefix: rules.withDefault('lock', rules.text('a text that has no braces and no spaces', /^[^{}\s\p{Cs}]*$/u)),
  nodeTimeout: rules.durationOr(200),
  pollInterval: rules.durationOr(1_000),
  connectTimeout: rules.durationOr(5_000),
} satisfies RulesFor<RedlockStoreOptions>;

export interface RedlockSettings extends Omit<Values<typeof RULES>, 'clients' | 'urls' | 'options'> {
  /** One for each node. */
  readonly sources: readonly ClientSource<RedisClient>[];
}

/** @throws LockOptionsError */
export function readRedlockOptions(given: RedlockStoreOptions): RedlockSettings {
  const { clients, urls = [], options, ...settings } = readOptions(SHAPE, RULES, given);
  return { ...settings, sources: clients?.map((client) => ({ client })) ?? urls.map((url) => ({ url, options })) };
}

/** A list that can be the nodes of a quorum. */
function nodes<T>(each: Rule<T>): Rule<readonly T[]> {
  return (value, name, place) => {
    if (!Array.isArray(value)) {
      throw optionError(place, `${name} is ${show(value)}, but must be an array, with one for each node`);
    }
    const list = value.map((item, index) => each(item, `${name}[${index}]`, place));
    // One alone shares its locks with the redlock package while an application moves away from it.
    if (list.length % 2 === 0) {
      throw optionError(
        place,
        `${name} names ${list.length} nodes, but a quorum needs an odd number, 3 or more: ` +
          'an even one adds a server that may fail, but does not tolerate more failures. For one Redis there is redisStore',
      );
    }
    const twice = list.findIndex((node, index) => list.indexOf(node) !== index);
    if (twice === -1) return list;
    throw optionError(place, `${name}[${twice}] is in the list twice. Every node must be a server of its own`);
  };
}

/** A master that takes over may not know of a vote that its predecessor gave, and gives it once more. */
function sentinelProblem(client: unknown): string | undefined {
  const { sentinels } = ((client as RedisClient).options ?? {}) as { readonly sentinels?: unknown };
  return sentinels ? 'a Sentinel client, whose master can change' : undefined;
}

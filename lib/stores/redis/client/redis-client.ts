import keySlot from 'cluster-key-slot';
import { hasMethod } from '../../../core/options/index.js';
import { show } from '../../../utils/show.js';

/** The members of an ioredis (5 or 6) or iovalkey client that the store uses. */
export interface IoredisClient {
  readonly status: string;
  readonly options: object;
  connect(): Promise<unknown>;
  duplicate(override?: object): unknown;
  evalsha(sha: string, numberOfKeys: number, ...keysAndArgs: string[]): Promise<unknown>;
  eval(source: string, numberOfKeys: number, ...keysAndArgs: string[]): Promise<unknown>;
  /** Sends an arbitrary command. */
  call(command: string, ...args: string[]): Promise<unknown>;
  on(event: string, listener: (...args: unknown[]) => void): unknown;
  off(event: string, listener: (...args: unknown[]) => void): unknown;
  quit(): Promise<unknown>;
  disconnect(reconnect?: boolean): void;
}

/** The members of an ioredis (5 or 6) or iovalkey `Cluster` that the store uses. */
export interface IoredisCluster extends Omit<IoredisClient, 'duplicate'> {
  nodes(role: 'master'): IoredisClient[];
  duplicate(nodes?: never[], override?: object): unknown;
}

/** The members of a node-redis client (`redis` 5 or later) that the store uses. */
export interface NodeRedisClient {
  readonly isOpen: boolean;
  readonly isReady: boolean;
  readonly options: object | undefined;
  connect(): Promise<unknown>;
  duplicate(override?: object): unknown;
  evalSha(sha: string, options?: { keys?: string[]; arguments?: string[] }): Promise<unknown>;
  eval(source: string, options?: { keys?: string[]; arguments?: string[] }): Promise<unknown>;
  sendCommand(args: string[], options?: { typeMapping: object }): Promise<unknown>;
  /** Returns a view of the client that maps replies to other types. */
  withTypeMapping(mapping: object): unknown;
  on(event: string, listener: (...args: unknown[]) => void): unknown;
  off(event: string, listener: (...args: unknown[]) => void): unknown;
  close(): Promise<unknown>;
  destroy(): unknown;
}

/** The members of a node-redis Sentinel (`redis` 6 or later) or Cluster (6.2 or later) client that the store uses. */
export interface NodeRedisGroup extends Omit<NodeRedisClient, 'options' | 'sendCommand'> {
  sendCommand(...args: unknown[]): Promise<unknown>;
  /** Returns the client of the node that serves `key`. Only cluster clients have it. */
  getNodeClientForKey?(key: string): Promise<NodeRedisClient>;
  /** The shard that serves each slot. Only cluster clients have it. */
  readonly slots?: readonly { readonly master: { readonly address: string } }[];
  readonly masters?: readonly object[];
  nodeClient?(node: object): Promise<NodeRedisClient> | NodeRedisClient;
}

export type Subscribable<C, Listener extends unknown[] = []> = C & {
  subscribe(channel: string, ...listener: Listener): Promise<unknown>;
  unsubscribe(channel: string): Promise<unknown>;
};

/** An ioredis, iovalkey or node-redis client. */
export type RedisClient = IoredisClient | NodeRedisClient;

/** An ioredis `Cluster`, or a node-redis Cluster or Sentinel client. */
export type RedisGroup = IoredisCluster | NodeRedisGroup;

export const ACCEPTED_CLIENTS =
  'a `Redis` of ioredis 5 or 6 or of iovalkey, or the client that `createClient()` of redis 5 or later returns';

export const ACCEPTED_GROUPS =
  `${ACCEPTED_CLIENTS}; or, for several nodes, a \`Cluster\` of ioredis 5 or 6 or of iovalkey, or what \`createSentinel()\` of redis 6 or later or ` +
  '`createCluster()` of redis 6.2 or later returns';

export const slotOf: (key: string) => number = keySlot;

export function isIoredisCluster(client: unknown): client is IoredisCluster {
  return isIoredis(client) && has(client, 'nodes');
}

/** Rejects older clients, which do not report readiness or, in a cluster, follow a failover. */
export function isNodeRedisGroup(client: unknown): client is NodeRedisGroup {
  return isGroupWith(client, 'getMasterNode') || isNodeRedisCluster(client);
}

export function isNodeRedisCluster(client: unknown): client is NodeRedisGroup {
  return isGroupWith(client, 'getNodeClientForKey');
}

export function isSentinelClient(client: unknown): boolean {
  if (isIoredis(client)) return Boolean((client.options as { readonly sentinels?: unknown }).sentinels);
  return isGroupWith(client, 'getMasterNode');
}

function isGroupWith(client: unknown, method: string): boolean {
  return has(client, 'evalSha', method, 'duplicate', 'destroy') && typeof client.isReady === 'boolean';
}

export function isIoredis(client: unknown): client is IoredisClient {
  return has(client, 'evalsha', 'eval', 'duplicate', 'connect', 'on') && typeof client.status === 'string';
}

function isNodeRedis(client: unknown): client is NodeRedisClient {
  // Version 4 has no destroy().
  const looksLike = has(client, 'evalSha', 'eval', 'duplicate', 'destroy', 'on') && typeof client.isReady === 'boolean';
  // Cluster and Sentinel clients have the same methods, but no `isPubSubActive`.
  return looksLike && typeof client.isPubSubActive === 'boolean';
}

/** Describes a value for an error message, unless it is a supported single-node client. */
export function clientProblem(client: unknown): string | undefined {
  if (isIoredisCluster(client)) return 'a Cluster';
  if (isIoredis(client) || isNodeRedis(client)) return undefined;
  if (has(client, 'evalSha')) return 'a client of redis 4 or older, a pool, a cluster or a sentinel';
  if (has(client, 'evalsha'))
    return 'a mock such as ioredis-mock (in tests, use testLocks() and testIdempotency() of nestjs-distributed-lock/testing)';
  return show(client);
}

/** Like {@link clientProblem}, but also accepts Cluster and Sentinel clients. */
export function groupProblem(client: unknown): string | undefined {
  if (isIoredisCluster(client) || isNodeRedisGroup(client)) return undefined;
  if (has(client, 'evalSha', 'getSlotRandomNode')) return 'a cluster of redis 6.1 or older';
  return clientProblem(client);
}

function has(value: unknown, ...methods: readonly string[]): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false;
  return methods.every((method) => hasMethod(value, method));
}

import { holdersOf, type ListRequest, type StoreHolder, type StoreInspection } from '../contract/index.js';
import type { Backend } from '../engine/backend/backend.js';
import { fencingToken } from '../engine/holding/hand-off.js';
import type { LockEngine } from '../engine/lock-engine.js';
import { canonicalKey, CLAIM_PREFIX } from '../keys/index.js';
import { readOptions, rules, type RulesFor } from '../options/index.js';

/** One holder of a key. A field is `undefined` if the store does not report it. */
export interface LockHolder {
  /** The `instance` of the holding process. Absent on keys that are shared with the `redlock` package. */
  readonly holder: string | undefined;
  /** The time since the acquisition, in ms. Absent on etcd, ZooKeeper and Redlock. */
  readonly age: number | undefined;
  /** The time until the lease expires unless it is renewed, in ms. Absent on ZooKeeper. */
  readonly remaining: number | undefined;
  /** The token that the store granted, before any local hand-offs. Absent on PostgreSQL and Redlock. */
  readonly fencingToken: bigint | undefined;
}

/** The state of a held key. The inherited fields describe its oldest holder. */
export interface LockInspection extends LockHolder {
  readonly key: string;
  /** The name of the store in the module. */
  readonly store: string;
  /**
   * The number of requests in the store's queue. A process has one for all of its exclusive calls, and none while it
   * holds the key, so calls can be waiting even at 0. Absent on Redlock.
   */
  readonly waiters: number | undefined;
  /** The number of callers that wait in this process. */
  readonly localWaiters: number;
  /** The maximum number of concurrent holders: 1, the number of permits, or `Infinity` for a shared lock. */
  readonly limit: number;
  /** All holders of the key, oldest first. */
  readonly holders: readonly LockHolder[];
}

/** Options for `LockService.list()`. */
export interface ListOptions {
  /** The prefix of the listed keys. Default: all keys. */
  readonly prefix?: string;
  /** The maximum number of keys to return, from 1 to 10,000. Default 100. */
  readonly limit?: number;
  /** The name of the store, if the module has several. */
  readonly store?: string;
}

const RULES = {
  prefix: rules.withDefault('', rules.text('a string', /^/)),
  limit: rules.withDefault(100, rules.count(1, 10_000)),
  store: rules.optional(rules.storeName),
} satisfies RulesFor<ListOptions>;

export function readListOptions(
  options: ListOptions,
  callSite = 'list()',
): ListRequest & { readonly store?: string | undefined } {
  return readOptions({ callSite, example: "{ prefix: 'order:' }" }, RULES, options);
}

export async function inspect(engine: LockEngine, backend: Backend, key: string): Promise<LockInspection | undefined> {
  const found = await engine.admin.inspect(backend, key);
  return found && toInspection(engine, backend, canonicalKey(key), found);
}

export async function list(engine: LockEngine, backend: Backend, request: ListRequest): Promise<LockInspection[]> {
  const found = await engine.admin.list(backend, { ...request, exclude: CLAIM_PREFIX });
  return found.map((each) => toInspection(engine, backend, each.key, each));
}

/** Returns the sorted owner tokens of a key's holders, if the store reports them all. */
export function ownersOf(found: StoreInspection): string[] | undefined {
  const owners = holdersOf(found).map(({ owner }) => owner);
  return owners.every((owner) => owner !== undefined) ? owners.sort() : undefined;
}

function toInspection(engine: LockEngine, backend: Backend, key: string, found: StoreInspection): LockInspection {
  const { waiters, limit = 1 } = found;
  return {
    key,
    store: backend.name,
    ...toHolder(found),
    waiters,
    localWaiters: engine.admin.localWaiters(backend, key),
    limit,
    holders: holdersOf(found).map(toHolder),
  };
}

export function toHolder({ label, age, remaining, fence }: StoreHolder): LockHolder {
  return { holder: label, age, remaining, fencingToken: fence === undefined ? undefined : fencingToken(fence, 0) };
}

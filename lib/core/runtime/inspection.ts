import { holdersOf, type ListRequest, type StoreHolder, type StoreInspection } from '../contract/index.js';
import type { Backend } from '../engine/backend/backend.js';
import { fencingToken } from '../engine/holding/hand-off.js';
import type { LockEngine } from '../engine/lock-engine.js';
import { canonicalKey, CLAIM_PREFIX } from '../keys/index.js';
import { readOptions, rules, type RulesFor } from '../options/index.js';

/** One holder of a key, as reported by the store. A field is `undefined` if the store does not provide it. */
export interface LockHolder {
  /**
   * The label of the holding process: its `instance` option, or its host name and process id. Redlock does not report
   * it when it shares the keys of the `redlock` package.
   */
  readonly holder: string | undefined;
  /** The time since the lock was acquired, in milliseconds. etcd, ZooKeeper and Redlock do not report it. */
  readonly age: number | undefined;
  /** The time until the lease expires unless it is renewed, in milliseconds. ZooKeeper does not report it. */
  readonly remaining: number | undefined;
  /**
   * The fencing token that the store granted. After local hand-offs, the current holder's token is slightly greater.
   * PostgreSQL and Redlock do not report it.
   */
  readonly fencingToken: bigint | undefined;
}

/** The state of a held key. The inherited fields describe its oldest holder. */
export interface LockInspection extends LockHolder {
  readonly key: string;
  /** The name of the store in the module. */
  readonly store: string;
  /**
   * The number of requests in the store's queue, which Redlock does not report. A process has one for all of its
   * exclusive calls, and none while it holds the key itself, so calls can be waiting even if this is 0.
   */
  readonly waiters: number | undefined;
  /** The number of callers in this process that are waiting for the key. */
  readonly localWaiters: number;
  /**
   * The maximum number of concurrent holders: 1 for an exclusive lock, `Infinity` for a shared one, or the number of
   * permits.
   */
  readonly limit: number;
  /** All holders of the key, oldest first. */
  readonly holders: readonly LockHolder[];
}

/** Options for `LockService.list()`. */
export interface ListOptions {
  /** A prefix that the listed keys must start with. Default: all keys. */
  readonly prefix?: string;
  /** The maximum number of keys to return, from 1 to 10,000. Default 100. */
  readonly limit?: number;
  /** The name of the store to use, if the module has several. */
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

/** Returns the owner tokens of a key's holders in sorted order, or `undefined` unless the store reports them all. */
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

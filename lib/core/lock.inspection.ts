import type { ListRequest, StoreHolder, StoreInspection } from './contract/index.js';
import type { Backend } from './engine/backend.js';
import { fencingToken } from './engine/hand-off.js';
import type { LockEngine } from './engine/lock.engine.js';
import { optionError, readOptions, rules, type RulesFor } from './options/index.js';

/** One holder of a key, as its store sees it. Times are ms. */
export interface LockHolder {
  /** The label of the holding process: host name and process id unless configured. */
  readonly holder: string | undefined;
  /** Since when it holds the key. */
  readonly age: number | undefined;
  /** Until the lease ends unless it is renewed. */
  readonly remaining: number | undefined;
  /** The fencing token of its hold, less what hand-offs within the holding process have added to it. */
  readonly fencingToken: bigint | undefined;
}

/** A key that is held: its holder or, of several, the one that has had it for the longest time. */
export interface LockInspection extends LockHolder {
  readonly key: string;
  /** The name the store has in the module. */
  readonly store: string;
  /** How many processes queue for it in the store. */
  readonly waiters: number | undefined;
  /** How many callers of this process queue for it. */
  readonly localWaiters: number;
  /** How many may hold it together: 1 for an exclusive lock, `Infinity` for a shared one, or the number of permits. */
  readonly limit: number;
  /** All its holders, the oldest first. */
  readonly holders: readonly LockHolder[];
}

export interface ListOptions {
  /** Only keys that begin with it. Default: all. */
  readonly prefix?: string;
  /** At most so many keys, up to 10,000. Default 100. */
  readonly limit?: number;
  /** The name of the store, where the module has several. */
  readonly store?: string;
}

const RULES = {
  prefix: rules.withDefault('', rules.text('a text', /^/)),
  limit: rules.withDefault(100, rules.count(1, 10_000)),
  store: rules.optional(rules.storeName),
} satisfies RulesFor<ListOptions>;

export function readListOptions(options: ListOptions): ListRequest & { readonly store?: string | undefined } {
  return readOptions({ place: 'list()', example: "{ prefix: 'order:' }" }, RULES, options);
}

export async function inspect(engine: LockEngine, backend: Backend, key: string): Promise<LockInspection | undefined> {
  const found = await engine.inspect(backend, key);
  return found && shown(engine, backend, key, found);
}

export async function list(engine: LockEngine, backend: Backend, request: ListRequest): Promise<LockInspection[]> {
  const { name, store } = backend;
  if (store.list === undefined) {
    throw optionError('list()', `the store "${name}" (${store.name}) cannot list its keys. inspect() shows one`);
  }
  const found = await engine.list(backend, request);
  return found.map((each) => shown(engine, backend, each.key, each));
}

function shown(engine: LockEngine, backend: Backend, key: string, found: StoreInspection): LockInspection {
  const { waiters, limit = 1, holders = [found] } = found;
  return {
    key,
    store: backend.name,
    ...shownHolder(found),
    waiters,
    localWaiters: engine.localWaiters(backend, key),
    limit,
    holders: holders.map(shownHolder),
  };
}

function shownHolder({ label, age, remaining, fence }: StoreHolder): LockHolder {
  return { holder: label, age, remaining, fencingToken: fence === undefined ? undefined : fencingToken(fence, 0) };
}

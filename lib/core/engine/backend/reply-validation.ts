import { show } from '../../../utils/show.js';
import type {
  AcquireRequest,
  AcquireResult,
  LockStore,
  RecordState,
  RenewOutcome,
  RenewRequest,
  StoreHold,
  StoreInspection,
  TransferRequest,
} from '../../contract/index.js';

type Unchecked<T> = { readonly [K in keyof T]?: unknown } | null | undefined;
type Named = Pick<LockStore, 'name'>;

// Validates a store's replies. A malformed one throws, so that it counts as an outage, not contention or a loss.

export function checkAcquired(
  store: LockStore,
  request: AcquireRequest,
  result: AcquireResult | undefined,
): AcquireResult {
  const { acquired, hold } = (result as { acquired?: unknown; hold?: Unchecked<StoreHold> } | null) ?? {};
  if (acquired === false || (acquired === true && isHold(hold, request, store))) return result as AcquireResult;
  throw notUnderstood(store, 'acquire()', result);
}

export async function checkedRenew(store: LockStore, requests: readonly RenewRequest[]): Promise<RenewOutcome[]> {
  if (store.renew === undefined) return [];
  const outcomes: unknown = await store.renew(requests);
  if (Array.isArray(outcomes) && outcomes.length === requests.length) {
    return outcomes.map((outcome: unknown) => (outcome === 'renewed' || outcome === 'lost' ? outcome : 'unknown'));
  }
  throw notUnderstood(store, 'renew()', outcomes);
}

export function checkBoolean(store: Named, method: string, reply: unknown): boolean {
  if (typeof reply === 'boolean') return reply;
  throw notUnderstood(store, method, reply);
}

export async function checkedTransfer(store: LockStore, request: TransferRequest): Promise<StoreHold | undefined> {
  const hold = await store.transfer?.(request);
  if (hold === undefined || isHold(hold, request, store)) return hold;
  throw notUnderstood(store, 'transfer()', hold);
}

export async function checkedInspect(store: LockStore, key: string): Promise<StoreInspection | undefined> {
  const found: unknown = await store.inspect(key);
  if (found === undefined || (typeof found === 'object' && found !== null)) return found;
  throw notUnderstood(store, 'inspect()', found);
}

/** Only `inspect()` can find nothing, and only `acquire()` can grant. */
export function checkRecordState<R extends RecordState | undefined>(
  store: Named,
  method: 'acquire()' | 'inspect()',
  reply: R,
): R {
  const { state, fingerprint } = (reply as Unchecked<{ state: unknown; fingerprint: unknown }>) ?? {};
  const exists = (state === 'in-flight' || state === 'completed') && typeof fingerprint === 'string';
  if (exists || (method === 'acquire()' ? state === 'acquired' : reply === undefined)) return reply;
  throw notUnderstood(store, method, reply);
}

function isHold(
  hold: Unchecked<StoreHold>,
  { key, owner }: Pick<StoreHold, 'key' | 'owner'>,
  store: LockStore,
): boolean {
  const { fence, validUntil, release } = hold ?? {};
  const fenced = typeof fence === 'bigint' || (fence === undefined && store.guarantees.fencing === 'none');
  return hold?.key === key && hold.owner === owner && fenced && isTime(validUntil) && typeof release === 'function';
}

/** NaN is no deadline, because it would never expire. */
export function isTime(value: unknown): value is number {
  return typeof value === 'number' && !Number.isNaN(value);
}

function notUnderstood({ name }: Named, method: string, reply: unknown): Error {
  return new Error(`the reply of the ${name} store to ${method} was not understood: ${show(reply)}`);
}

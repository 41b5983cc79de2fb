import type {
  AcquireRequest,
  AcquireResult,
  LockStore,
  RenewOutcome,
  RenewRequest,
  StoreHold,
  StoreInspection,
  TransferRequest,
} from '../contract/index.js';
import { show } from '../options/duration.js';

type Garbled<T> = { readonly [K in keyof T]?: unknown } | null | undefined;

// Each of these throws when an answer is not understood: that is an outage, never contention and never a loss.

export function checkAcquired(
  store: LockStore,
  request: AcquireRequest,
  result: AcquireResult | undefined,
): AcquireResult {
  const { acquired, hold } = (result as { acquired?: unknown; hold?: Garbled<StoreHold> } | null) ?? {};
  if (acquired === false || (acquired === true && isHold(hold, request, store))) return result as AcquireResult;
  throw notUnderstood(store, 'acquire()', result);
}

/** One outcome for each request; none where there is no `renew()`. */
export async function renewed(store: LockStore, requests: readonly RenewRequest[]): Promise<RenewOutcome[]> {
  if (store.renew === undefined) return [];
  const outcomes: unknown = await store.renew(requests);
  if (Array.isArray(outcomes) && outcomes.length === requests.length) {
    return outcomes.map((outcome: unknown) => (outcome === 'renewed' || outcome === 'lost' ? outcome : 'unknown'));
  }
  throw notUnderstood(store, 'renew()', outcomes);
}

/** @returns whether the key was still the hold's, or, for `forceRelease()`, whether anybody had it */
export function checkReleased(store: LockStore, method: 'release()' | 'forceRelease()', answer: unknown): boolean {
  if (typeof answer === 'boolean') return answer;
  throw notUnderstood(store, method, answer);
}

export async function transferred(store: LockStore, request: TransferRequest): Promise<StoreHold | undefined> {
  const hold = await store.transfer?.(request);
  if (hold === undefined || isHold(hold, request, store)) return hold;
  throw notUnderstood(store, 'transfer()', hold);
}

export async function inspected(store: LockStore, key: string): Promise<StoreInspection | undefined> {
  const found: unknown = await store.inspect(key);
  if (found === undefined || (typeof found === 'object' && found !== null)) return found;
  throw notUnderstood(store, 'inspect()', found);
}

function isHold(hold: Garbled<StoreHold>, { key, owner }: Pick<StoreHold, 'key' | 'owner'>, store: LockStore): boolean {
  const { fence, validUntil, release } = hold ?? {};
  const fenced = typeof fence === 'bigint' || (fence === undefined && store.guarantees.fencing === 'none');
  return hold?.key === key && hold.owner === owner && fenced && isTime(validUntil) && typeof release === 'function';
}

/** Whether it can be compared with: NaN would never be over. */
export function isTime(value: unknown): value is number {
  return typeof value === 'number' && !Number.isNaN(value);
}

function notUnderstood({ name }: LockStore, method: string, answer: unknown): Error {
  return new Error(`the answer of the ${name} store to ${method} was not understood: ${show(answer)}`);
}

import { setTimeout as sleep } from 'node:timers/promises';
import type {
  AcquireRequest,
  AcquireResult,
  LockStore,
  RenewOutcome,
  RenewRequest,
} from '../../core/contract/index.js';

const DEFAULT_RETRY = 50;

type Renew = (requests: readonly RenewRequest[]) => Promise<RenewOutcome[]>;

/** A store that counts what it is asked, and lets a test step in. */
export type ObservedStore = LockStore & {
  readonly acquired: string[];
  readonly owners: Set<string>;
  renewals: number;
  /** Whether it leaves waiting to the engine, as a store may. */
  refusesToWait: boolean;
  /** When it asks to be tried again after a refusal, in ms. Default: as the store says. */
  retryIn: number | undefined;
  /** How much later a release is sent, in ms: a try that is made after it may come first. */
  releaseDelay: number;
  /** Called instead of the store's own renewal. */
  onRenew: ((requests: readonly RenewRequest[], renew: Renew) => Promise<RenewOutcome[]>) | undefined;
};

export function observed(store: LockStore): ObservedStore {
  const renew = store.renew?.bind(store);
  const seen: ObservedStore = withMembers(store, {
    acquired: [],
    owners: new Set(),
    renewals: 0,
    refusesToWait: false,
    retryIn: undefined,
    releaseDelay: 0,
    onRenew: undefined,
    async acquire(request: AcquireRequest): Promise<AcquireResult> {
      const { key, owner, label, mode, ttl, signal } = request;
      seen.acquired.push(key);
      seen.owners.add(owner);
      if (!seen.refusesToWait) return store.acquire(request);
      const onStatus: AcquireRequest['onStatus'] = (status) => request.onStatus(status);
      const result = await store.acquire({ key, owner, label, mode, ttl, signal, onStatus, wait: false });
      if (!result.acquired) return seen.retryIn === undefined ? result : { ...result, retryIn: seen.retryIn };
      const { hold } = result;
      const release = hold.release.bind(hold);
      if (seen.releaseDelay > 0) hold.release = () => sleep(seen.releaseDelay).then(release);
      return result;
    },
    renew:
      renew &&
      ((requests: readonly RenewRequest[]): Promise<RenewOutcome[]> => {
        seen.renewals += requests.length;
        return seen.onRenew === undefined ? renew(requests) : seen.onRenew(requests, renew);
      }),
  });
  return seen;
}

/** A store that waits, also where the one behind it leaves that to the engine. */
export function waitingStore(store: LockStore): LockStore {
  const closing = new AbortController();
  return withMembers(store, {
    async acquire(request: AcquireRequest): Promise<AcquireResult> {
      for (;;) {
        const result = await store.acquire(request);
        if (result.acquired || !request.wait) return result;
        const signal = AbortSignal.any([request.signal, closing.signal]);
        request.onStatus({ kind: 'contended', holder: result.holder });
        await sleep(result.retryIn ?? DEFAULT_RETRY, undefined, { signal });
      }
    },
    close(): Promise<void> {
      closing.abort(new Error('the store was closed'));
      return store.close();
    },
  });
}

/** The store with some members of its own, and some replaced. */
function withMembers<T extends object>(store: LockStore, members: T): LockStore & T {
  return new Proxy(store, {
    get(target, name) {
      if (name in members) return Reflect.get(members, name) as unknown;
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === 'function' ? (value.bind(target) as unknown) : value;
    },
    set: (target, name, value) => Reflect.set(name in members ? members : target, name, value),
  }) as LockStore & T;
}

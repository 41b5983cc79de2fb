import { KeyMap } from '../../../utils/key-map.js';
import { BEFORE_CHANGING_STORE } from '../../../utils/pages.js';
import { throttledLog } from '../../../utils/throttled-log.js';
import type { LockStore, StoreGuarantees } from '../../contract/index.js';
import { detailOf, LockOptionsError } from '../../errors/index.js';
import { DEFAULT_TTL_MS, type ResolvedLockOptions } from '../../options/index.js';
import type { LockEventHub } from '../reporting/lock-events.js';
import { NamedStore } from './named-store.js';

/** A lock store of the engine. Reports its opening and its warnings as events. */
export class Backend extends NamedStore<LockStore> {
  /** The releases in flight whose calls have returned, by key. */
  readonly backgroundReleases = new KeyMap<Promise<void>>();
  readonly #warn = throttledLog((warning) => this.events.emit('storeWarning', { store: this.name, warning }));

  constructor(
    name: string,
    store: LockStore,
    private readonly events: LockEventHub,
  ) {
    if (!store.modes.includes('exclusive')) {
      throw new LockOptionsError(`The store "${name}" (${store.name}) has no exclusive mode.`);
    }
    super(name, store, (warning) => events.emit('storeWarning', { store: name, warning }));
  }

  ttlOf({ ttl }: Pick<ResolvedLockOptions, 'ttl'>): number {
    return ttl ?? this.store.defaultTtl ?? DEFAULT_TTL_MS;
  }

  /** Remembers a release that no call awaits, so that the next local call is not refused because of it. */
  noteBackgroundRelease(key: string, release: Promise<unknown>): void {
    const releases = this.backgroundReleases;
    const earlier = releases.get(key);
    const all: Promise<void> = (earlier?.then(() => release) ?? release).then(() => {
      if (releases.get(key) === all) releases.delete(key);
    });
    releases.set(key, all);
  }

  failure(cause: unknown = 'it did not confirm the request'): string {
    return `the store "${this.name}" (${this.store.name}) failed: ${detailOf(cause)}`;
  }

  /** Reports the failures of a wait without a deadline, which no error would ever reveal. */
  warnOfRetries(key: string, cause: unknown): void {
    this.#warn('retries', () => `requests for "${key}" keep failing, and are retried: ${detailOf(cause)}`);
  }

  protected override onOpened(): void {
    const { name: backend, description, guarantees, warnings = [] } = this.store;
    this.events.emit('storeOpened', { store: this.name, backend, description, guarantees });
    for (const warning of warnings) this.events.emit('storeWarning', { store: this.name, warning });
  }
}

const OR_FENCING =
  " Or let the resource check the lock's fencing token (nestjs-distributed-lock/fencing), and set " +
  "guarantee: 'efficiency' here or, for a job or @LeaderElection(), in the module.";

export function requireSupport(
  { name, store }: { readonly name: string; readonly store: LockStore },
  { guarantee, mode, minHold }: Pick<ResolvedLockOptions, 'guarantee' | 'mode' | 'minHold'>,
  callSite: string,
): void {
  if (!store.modes.includes(mode.kind)) {
    const requested = mode.kind === 'permits' ? `permits is ${mode.limit}` : `mode is '${mode.kind}'`;
    throw new LockOptionsError(
      `${callSite}: ${requested}, but the store "${name}" (${store.name}) supports only: ${store.modes.join(', ')}. ` +
        `Use an exclusive lock, or a store that supports this mode, such as redisStore() or postgresStore(). ${BEFORE_CHANGING_STORE}.`,
    );
  }
  if (minHold > 0 && store.guarantees.expiry === 'session' && !store.allowDataLoss) {
    throw new LockOptionsError(
      `${callSite}: minHold is ${minHold} ms, but the locks of the store "${name}" (${store.name}) end with their session. If this process ` +
        `stops sooner, the key is free early, and the work can run again. To accept that, pass allowDataLoss: true to ${store.name}Store(). ` +
        `Otherwise use a store with leases, such as redisStore() or postgresStore(). ${BEFORE_CHANGING_STORE}.`,
    );
  }
  if (guarantee === 'efficiency') return;
  const reasons = shortcomings(store.guarantees);
  if (reasons.length === 0) return;
  const fencing = store.guarantees.fencing === 'none' ? '' : OR_FENCING;
  throw new LockOptionsError(
    `${callSite}: guarantee is 'correctness', which the store "${name}" (${store.name}) cannot provide on its own: ${reasons.join('; ')}. ` +
      `Use a store that can, such as etcdStore() or zookeeperStore(). ${BEFORE_CHANGING_STORE}.${fencing}`,
  );
}

function shortcomings({ reach, ownership, survivesFailover, fencing }: StoreGuarantees): string[] {
  const reasons: string[] = [];
  if (reach === 'host') reasons.push('its locks apply to one host only');
  else if (reach !== 'network') reasons.push(`its locks have no effect outside this ${reach}`);
  if (!ownership) reasons.push('it does not verify ownership');
  if (reach === 'network' && !survivesFailover) reasons.push('a granted lock may be lost in a failover');
  if (fencing === 'none') reasons.push('it issues no fencing tokens, so nothing stops a paused holder');
  return reasons;
}

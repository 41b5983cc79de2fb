import { hostname } from 'node:os';
import { StoreUse, type AcquireRequest, type AcquireResult, type LockStore } from '../../core/contract/index.js';
import { DEFAULT_STARTUP_TIMEOUT } from '../../core/engine/backend/open-stores.js';
import type { Hold } from '../../core/engine/holding/hold.js';
import { LockEngine } from '../../core/engine/lock-engine.js';
import { LockContendedError, LockUnavailableError } from '../../core/errors/index.js';
import { escapingLogger } from '../../core/escaping-logger.js';
import { checkText } from '../../core/keys/index.js';
import { optionError, rules } from '../../core/options/index.js';
import { startupLog } from '../../nest/event-reporting.js';

/**
 * The result of {@link NestjsLockStore.acquire}.
 *
 * @experimental It can change in any release.
 */
export type NestjsLockResult = { acquired: true; fencingToken: number } | { acquired: false };

const NAME = 'nestjs-locks';
const logger = escapingLogger('NestjsLockStore');
const isTtl = rules.count(1, Infinity, ' (ms)');

/** Allows for the time between extending a lock and reading its remaining validity. */
const EXTEND_TOLERANCE_MS = 50;
/** With this factor, a session that was last kept alive half a ttl ago still has a full ttl left. */
const SESSION_TTL_FACTOR = 1.5;

/**
 * Adapts etcd to callers that renew each lock themselves. A lock expires after its ttl on this process's clock, or with
 * its session if the process dies.
 */
class LongerSessions implements LockStore {
  readonly name: string;
  readonly guarantees: LockStore['guarantees'];
  readonly modes: LockStore['modes'];
  readonly open: LockStore['open'] = (onRetry) => this.store.open(onRetry);
  readonly abandon: LockStore['abandon'] = (key, owner) => this.store.abandon(key, owner);
  readonly inspect: LockStore['inspect'] = (key) => this.store.inspect(key);
  readonly forceRelease: LockStore['forceRelease'] = (...args) => this.store.forceRelease(...args);
  readonly close: LockStore['close'] = () => this.use.close({ keepHolds: true });
  private readonly use: StoreUse<LockStore>;
  private readonly store: LockStore;

  constructor(store: LockStore) {
    this.use = new StoreUse(store);
    this.store = this.use.store;
    ({ name: this.name, guarantees: this.guarantees, modes: this.modes } = store);
  }

  acquire(request: AcquireRequest): Promise<AcquireResult> {
    return this.store.acquire({ ...request, ttl: request.ttl * SESSION_TTL_FACTOR });
  }
}

/**
 * Adapts a `LockStore` to the store interface of `@nestjs/locks`. Methods make one attempt, and reject if the store
 * does not respond.
 *
 * @experimental It can change in any release.
 */
export class NestjsLockStore {
  private readonly engine: LockEngine;
  private readonly holds = new Map<string, Hold>();
  /** The releases in flight, by key. They never reject. */
  private readonly releases = new Map<string, Promise<boolean>>();

  /** @throws LockOptionsError when the store has no leases or no fencing tokens */
  constructor(given: LockStore) {
    const store = checkStore(given);
    const label = `${hostname()}:${process.pid}`;
    const stores = new Map([[NAME, hasSessions(store) ? new LongerSessions(store) : store]]);
    this.engine = new LockEngine({ stores, label, handOff: { max: 0, time: 0 } });
    // The other events reach `@nestjs/locks` as results or errors.
    this.engine.events.on('storeWarning', ({ warning }) => logger.warn(`The ${store.name} store: ${warning}`));
  }

  /** Connects to the store, with retries for up to 30 s. Optional: otherwise the first call connects. */
  open(): Promise<void> {
    return this.engine.open({ timeout: DEFAULT_STARTUP_TIMEOUT, log: startupLog(logger) });
  }

  async acquire(key: string, owner: string, ttl: number): Promise<NestjsLockResult> {
    const request = { key: checkText(key, 'acquire()'), ttl: isTtl(ttl, 'ttl', 'acquire()') };
    // `@nestjs/locks` wakes its waiters when it sends a release. A waiter that overtook the release would back off.
    await this.releases.get(key);
    try {
      const hold = await this.engine.acquire(this.engine.backend(NAME, 'acquire()'), {
        ...request,
        ...{ renew: false, wait: 0, maxHold: Infinity, minHold: 0, maxWaiters: Infinity, handOff: false },
      });
      const id = idOf(key, owner);
      this.holds.set(id, hold);
      // The caller may never release an expired lock.
      hold.signal.addEventListener('abort', () => this.forget(id, hold), { once: true });
      return { acquired: true, fencingToken: Number(hold.lease.storeHold.fence) };
    } catch (error) {
      if (error instanceof LockContendedError) return { acquired: false };
      throw error;
    }
  }

  async renew(key: string, owner: string, ttl: number): Promise<boolean> {
    const hold = this.holds.get(idOf(key, owner));
    if (!hold?.checkHeld()) return false;
    const wanted = isTtl(ttl, 'ttl', 'renew()');
    const notRenewed = (cause: unknown) =>
      new LockUnavailableError(`"${key}" was not renewed: ${hold.backend.failure(cause)}`, { key, cause });
    if (!hold.lease.isRenewable) {
      // The store keeps the session alive. If keep-alives have been failing, less than a full ttl remains.
      if ((await hold.extend(wanted)) >= wanted - EXTEND_TOLERANCE_MS) return true;
      throw notRenewed(hold.lease.renewalError);
    }
    const { outcome, cause } = await hold.lease.renew(wanted);
    if (outcome === 'unknown') throw notRenewed(cause);
    return outcome === 'renewed';
  }

  async release(key: string, owner: string): Promise<boolean> {
    const id = idOf(key, owner);
    const hold = this.holds.get(id);
    if (!hold?.checkHeld()) return false;
    this.forget(id, hold);
    const release = hold.release().finally(() => {
      if (this.releases.get(key) === release) this.releases.delete(key);
    });
    this.releases.set(key, release);
    return release;
  }

  /** Closes the store. Held leases are left to expire, because `@nestjs/locks` keeps them to cover clock skew. */
  async close(): Promise<void> {
    for (const { lease } of this.holds.values()) lease.lose('its store was closed');
    await this.engine.close(0);
  }

  /** Nest calls it after `@nestjs/locks` has released its locks. */
  onApplicationShutdown(): Promise<void> {
    return this.close();
  }

  private forget(id: string, hold: Hold): void {
    if (this.holds.get(id) === hold) this.holds.delete(id);
  }
}

/** The length prefix makes the ID unambiguous. */
function idOf(key: string, owner: string): string {
  return `${key.length}:${key}${owner}`;
}

const hasSessions = (store: LockStore): boolean => store.name === 'etcd';

export function checkStore(given: LockStore): LockStore {
  const store = rules.store(given, 'the store', 'lockStoreOf()');
  const { expiry, fencing } = store.guarantees;
  if ((expiry !== 'lease' && !hasSessions(store)) || fencing === 'none') {
    const missing =
      expiry === 'lease' ? 'no fencing tokens' : 'locks that last as long as a session, and no ttl of their own';
    throw optionError(
      'lockStoreOf()',
      `the ${store.name} store has ${missing}, which @nestjs/locks needs. Use redisStore(), etcdStore(), postgresStore(), mysqlStore(), mongodbStore() or sqliteStore()`,
    );
  }
  return store;
}

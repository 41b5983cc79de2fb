import { hostname } from 'node:os';
import type { AcquireRequest, AcquireResult, LockStore } from '../../core/contract/index.js';
import type { Hold } from '../../core/engine/hold.js';
import { LockEngine } from '../../core/engine/lock.engine.js';
import { LockContendedError, LockUnavailableError } from '../../core/errors/index.js';
import { checkText } from '../../core/keys/index.js';
import { optionError, rules } from '../../core/options/index.js';
import { storeRule } from '../../core/options/store.rule.js';

/** What `acquire()` of a store for `@nestjs/locks` answers. */
export type NestjsLockResult = { acquired: true; fencingToken: number } | { acquired: false };

const NAME = 'nestjs-locks';
const isTtl = rules.count(1, Infinity, ' (ms)');

/** ms that go by between an extension and the look at what it has brought. */
const ROUNDING = 50;
/** Of a ttl: a session that was kept alive half a ttl ago still lasts for a whole one. */
const SPARE = 1.5;

/**
 * etcd for callers who renew each lock by themselves. A lock ends when its ttl is over by the clock of this process; if the process has died, or
 * has lost the connection, with its session, after one to one and a half times the ttl.
 */
class LongerSessions implements LockStore {
  readonly name: string;
  readonly guarantees: LockStore['guarantees'];
  readonly modes: LockStore['modes'];
  readonly open: LockStore['open'] = (onTrouble) => this.store.open(onTrouble);
  readonly abandon: LockStore['abandon'] = (key, owner) => this.store.abandon(key, owner);
  readonly inspect: LockStore['inspect'] = (key) => this.store.inspect(key);
  readonly forceRelease: LockStore['forceRelease'] = (key) => this.store.forceRelease(key);
  readonly close: LockStore['close'] = () => this.store.close({ keepHolds: true });

  constructor(private readonly store: LockStore) {
    ({ name: this.name, guarantees: this.guarantees, modes: this.modes } = store);
  }

  acquire(request: AcquireRequest): Promise<AcquireResult> {
    return this.store.acquire({ ...request, ttl: request.ttl * SPARE });
  }
}

/** A store of ours in the shape that `@nestjs/locks` asks for. Every method is one try, and rejects when the store did not answer. */
export class NestjsLockStore {
  private readonly engine: LockEngine;
  private readonly holds = new Map<string, Hold>();

  /** @throws LockOptionsError when the store has no leases or no fencing tokens */
  constructor(given: LockStore) {
    const store = storeRule(given, 'the store', 'lockStoreOf()');
    const { expiry, fencing } = store.guarantees;
    const hasSessions = store.name === 'etcd';
    if ((expiry !== 'lease' && !hasSessions) || fencing === 'none') {
      const missing =
        expiry === 'lease' ? 'no fencing tokens' : `locks that last as long as a ${expiry}, and no ttl of their own`;
      throw optionError(
        'lockStoreOf()',
        `the ${store.name} store has ${missing}, which @nestjs/locks needs. Use redisStore(), etcdStore(), sqliteStore(), or postgresStore() and mysqlStore() in mode 'table'`,
      );
    }
    const label = `${hostname()}:${process.pid}`;
    const stores = new Map([[NAME, hasSessions ? new LongerSessions(store) : store]]);
    this.engine = new LockEngine({ stores, label, handOff: { max: 0, time: 0 } });
  }

  /** Connects. Without it the first call does. */
  open(): Promise<void> {
    return this.engine.open();
  }

  async acquire(key: string, owner: string, ttl: number): Promise<NestjsLockResult> {
    const request = { key: checkText(key, 'acquire()'), ttl: isTtl(ttl, 'ttl', 'acquire()') };
    try {
      const hold = await this.engine.acquire(this.engine.backend(NAME, 'acquire()'), {
        ...request,
        ...{ renew: false, wait: 0, maxHold: Infinity, minHold: 0, maxWaiters: Infinity, handOff: false },
      });
      const id = idOf(key, owner);
      this.holds.set(id, hold);
      // Nobody may ever ask for it again.
      hold.signal.addEventListener('abort', () => this.forget(id, hold), { once: true });
      return { acquired: true, fencingToken: Number(hold.lease.storeHold.fence) };
    } catch (error) {
      if (error instanceof LockContendedError) return { acquired: false };
      throw error;
    }
  }

  async renew(key: string, owner: string, ttl: number): Promise<boolean> {
    const hold = this.holds.get(idOf(key, owner));
    if (!hold?.held) return false;
    const wanted = isTtl(ttl, 'ttl', 'renew()');
    if (!hold.lease.isRenewable) {
      // The session is kept alive by the store. Where that has failed for a while, it does not last for another ttl.
      if ((await hold.extend(wanted)) >= wanted - ROUNDING) return true;
      throw new LockUnavailableError(`no answer to the renewal of "${key}"`);
    }
    const { outcome, cause } = await hold.lease.renew(wanted);
    if (outcome === 'unknown') throw new LockUnavailableError(`no answer to the renewal of "${key}"`, { key, cause });
    return outcome === 'renewed';
  }

  async release(key: string, owner: string): Promise<boolean> {
    const id = idOf(key, owner);
    const hold = this.holds.get(id);
    if (!hold?.held) return false;
    this.forget(id, hold);
    return hold.release();
  }

  /** Closes the store. Leases that are still held expire by themselves: `@nestjs/locks` keeps them at shutdown to cover clock skew. */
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

/** Two pairs never give one text: the length says where the key ends. */
function idOf(key: string, owner: string): string {
  return `${key.length}:${key}${owner}`;
}

import { LockEngine } from '../../../lib/core/engine/lock.engine.js';
import { LockRuntime } from '../../../lib/core/lock.runtime.js';
import { LockService } from '../../../lib/lock.service.js';
import { DEFAULT_LOCK_OPTIONS } from '../../../lib/core/options/index.js';
import type { Environment } from '../environment.js';
import type { Host } from './host.js';
import { StoreClient } from './store.client.js';
import type { StoreServer } from './store.server.js';

/** One instance of an application. This is the only part of the simulation that uses more than the public API. */
export class Process {
  readonly locks: LockService;
  readonly store: StoreClient;
  readonly #engine: LockEngine;
  #closed: Promise<void> | undefined;
  shutdownAt = Infinity;

  constructor(
    readonly host: Host,
    server: StoreServer,
    environment: Environment,
  ) {
    this.store = new StoreClient(host, server, environment);
    const stores = new Map([['default', this.store]]);
    this.#engine = new LockEngine({ stores, label: host.name, handOff: environment.handOff, clock: host });
    this.locks = new LockService(new LockRuntime(this.#engine, { ...DEFAULT_LOCK_OPTIONS, store: 'default' }));
  }

  get queueCount(): number {
    return this.#engine.queueCount;
  }

  shutDown(timeout: number): Promise<void> {
    this.shutdownAt = Math.min(this.shutdownAt, this.host.now());
    return (this.#closed ??= this.#engine.close(timeout));
  }

  /** Cuts the process off for good. Its engine is closed, unseen by the store, only to free its timers. */
  crash(): Promise<void> {
    this.host.crashed = true;
    return this.shutDown(0);
  }
}

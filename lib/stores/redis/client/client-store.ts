import type { LockMode, RetryListener, StoreInspection } from '../../../core/contract/index.js';
import type { LockStoreError } from '../../../core/errors/index.js';
import { Lifecycle, type Opening } from '../../common/lifecycle.js';

export interface ClientResources {
  readonly description: string;
  readonly warnings: readonly string[];
  readonly locks: {
    inspect(key: string): Promise<StoreInspection | undefined>;
    forceRelease(key: string, owner?: string): Promise<boolean>;
  };
  /** Tells every process that a holder of the key was evicted. Never rejects. */
  announceEviction(key: string): Promise<unknown>;
  close(reason: LockStoreError): Promise<void>;
}

export interface StoreListener {
  readonly warn: (warning: string) => void;
  readonly onEviction: (key: string) => void;
}

/** The base class of the Redis and Redlock stores. */
export abstract class ClientStore<S extends ClientResources> {
  readonly modes: readonly LockMode['kind'][] = ['exclusive'];
  readonly notifiesHolders = true;

  onWarning: ((warning: string) => void) | undefined;
  onEviction: ((key: string) => void) | undefined;

  protected readonly lifecycle: Lifecycle<S>;

  constructor(
    readonly name: string,
    open: (opening: Opening, listener: StoreListener) => Promise<S>,
  ) {
    const listener: StoreListener = {
      warn: (warning) => this.onWarning?.(warning),
      onEviction: (key) => this.onEviction?.(key),
    };
    this.lifecycle = new Lifecycle<S>({
      name,
      open: (opening) => open(opening, listener),
      close: (resources, closed) => resources.close(closed),
    });
  }

  get description(): string | undefined {
    return this.lifecycle.current?.description;
  }

  get warnings(): readonly string[] {
    return this.lifecycle.current?.warnings ?? [];
  }

  open(onRetry?: RetryListener): Promise<void> {
    return this.lifecycle.open(onRetry);
  }

  inspect(key: string): Promise<StoreInspection | undefined> {
    return this.lifecycle.use(({ locks }) => locks.inspect(key));
  }

  forceRelease(key: string, owner?: string): Promise<boolean> {
    return this.lifecycle.use(async (resources) => {
      const released = await resources.locks.forceRelease(key, owner);
      // Also after `false`, which can be the reply to a retried request that had succeeded.
      await resources.announceEviction(key);
      return released;
    });
  }

  close(): Promise<void> {
    return this.lifecycle.close();
  }
}

import type { LockMode, RetryListener, StoreInspection } from '../../../core/contract/index.js';
import type { LockStoreError } from '../../../core/errors/index.js';
import { Lifecycle, type Opening } from '../../common/lifecycle.js';

/** The resources that exist between a successful `open()` and `close()`. */
export interface ClientResources {
  /** The servers and the namespace of the locks. */
  readonly description: string;
  /** Problems in the server's configuration that can cause locks to be lost. */
  readonly warnings: readonly string[];
  readonly locks: {
    inspect(key: string): Promise<StoreInspection | undefined>;
    forceRelease(key: string, owner?: string): Promise<boolean>;
  };
  close(reason: LockStoreError): Promise<void>;
}

/** The base class of the Redis and Redlock stores. */
export abstract class ClientStore<S extends ClientResources> {
  readonly modes: readonly LockMode['kind'][] = ['exclusive'];

  onWarning: ((warning: string) => void) | undefined;

  protected readonly lifecycle: Lifecycle<S>;

  constructor(
    readonly name: string,
    open: (opening: Opening, warn: (warning: string) => void) => Promise<S>,
  ) {
    this.lifecycle = new Lifecycle<S>({
      name,
      open: (opening) => open(opening, (warning) => this.onWarning?.(warning)),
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
    return this.lifecycle.use(({ locks }) => locks.forceRelease(key, owner));
  }

  close(): Promise<void> {
    return this.lifecycle.close();
  }
}

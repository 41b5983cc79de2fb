import type { LockMode, StoreInspection } from '../../core/contract/index.js';
import type { LockUnavailableError } from '../../core/errors/index.js';
import { Opened, type Opening } from '../shared/opened.js';

/** Everything that exists from a successful open() to close(). */
export interface ClientResources {
  /** Where it is connected to. */
  readonly address: string;
  /** What was found that locks may be lost by. */
  readonly warnings: readonly string[];
  readonly locks: {
    inspect(key: string): Promise<StoreInspection | undefined>;
    forceRelease(key: string): Promise<boolean>;
  };
  close(reason: LockUnavailableError): Promise<void>;
}

/** What the stores on Redis have in common. */
export abstract class ClientStore<S extends ClientResources> {
  readonly modes: readonly LockMode['kind'][] = ['exclusive'];

  onWarning: ((warning: string) => void) | undefined;

  protected readonly opened: Opened<S>;

  constructor(
    readonly name: string,
    open: (opening: Opening, warn: (warning: string) => void) => Promise<S>,
  ) {
    this.opened = new Opened<S>({
      name,
      make: (opening) => open(opening, (warning) => this.onWarning?.(warning)),
      end: (resources, closed) => resources.close(closed),
    });
  }

  get description(): string | undefined {
    return this.opened.current?.address;
  }

  get warnings(): readonly string[] {
    return this.opened.current?.warnings ?? [];
  }

  open(onTrouble?: (cause: unknown) => void): Promise<void> {
    return this.opened.open(onTrouble);
  }

  inspect(key: string): Promise<StoreInspection | undefined> {
    return this.opened.use(({ locks }) => locks.inspect(key));
  }

  forceRelease(key: string): Promise<boolean> {
    return this.opened.use(({ locks }) => locks.forceRelease(key));
  }

  close(): Promise<void> {
    return this.opened.close();
  }
}

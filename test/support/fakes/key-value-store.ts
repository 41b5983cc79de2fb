import {
  leaseDeadline,
  type AcquireRequest,
  type AcquireResult,
  type LockStore,
  type RenewRequest,
  type StoreGuarantees,
} from 'nestjs-distributed-lock/store';

/** The operations that the database must provide. Each rejects on a timeout. */
export interface KeyValue {
  connect(): Promise<void>;
  get(key: string): Promise<string | undefined>;
  /**
   * Atomically replaces `expected` with `next`, which expires after `ttl` ms. `undefined` stands for a missing key.
   *
   * @returns whether the value was replaced
   */
  compareAndSwap(key: string, expected: string | undefined, next: string | undefined, ttl: number): Promise<boolean>;
  close(): Promise<void>;
}

/** Keeps locks in a key-value database. The value of a key is the holder's owner token and label. */
export class KeyValueStore implements LockStore {
  readonly name = 'key-value';
  readonly modes = ['exclusive'] as const;
  readonly guarantees: StoreGuarantees = {
    ownership: true,
    // Fencing would need a counter that outlives the key.
    fencing: 'none',
    survivesFailover: false,
    fifo: false,
    reach: 'network',
    expiry: 'lease',
    wakeUp: 'poll',
  };

  constructor(private readonly database: KeyValue) {}

  open(): Promise<void> {
    return this.database.connect();
  }

  async acquire({ key, owner, label, ttl }: AcquireRequest): Promise<AcquireResult> {
    const start = performance.now();
    const value = `${owner} ${label}`;
    let acquired = await this.database.compareAndSwap(key, undefined, value, ttl);
    // An earlier attempt may have succeeded although its reply was lost. In that case, restart the lease.
    acquired ||= await this.database.compareAndSwap(key, value, value, ttl);
    if (!acquired) return { acquired: false, holder: await this.inspect(key) };
    const release = () => this.#remove(key, owner);
    return { acquired: true, hold: { key, owner, fence: undefined, validUntil: leaseDeadline(start, ttl), release } };
  }

  renew(requests: readonly RenewRequest[]) {
    return Promise.all(
      requests.map(async ({ hold, ttl }) => {
        const start = performance.now();
        const value = await this.#valueOf(hold.key, hold.owner);
        const renewed = value !== undefined && (await this.database.compareAndSwap(hold.key, value, value, ttl));
        if (renewed) Object.assign(hold, { validUntil: leaseDeadline(start, ttl) });
        return renewed ? ('renewed' as const) : ('lost' as const);
      }),
    );
  }

  async abandon(key: string, owner: string): Promise<void> {
    await this.#remove(key, owner);
  }

  async inspect(key: string) {
    const [owner, ...label] = (await this.database.get(key))?.split(' ') ?? [];
    return owner === undefined ? undefined : { owner, label: label.join(' ') };
  }

  async forceRelease(key: string, owner?: string): Promise<boolean> {
    if (owner !== undefined) return this.#remove(key, owner);
    const value = await this.database.get(key);
    return value !== undefined && (await this.database.compareAndSwap(key, value, undefined, 0));
  }

  close(): Promise<void> {
    return this.database.close();
  }

  async #remove(key: string, owner: string): Promise<boolean> {
    const value = await this.#valueOf(key, owner);
    return value !== undefined && (await this.database.compareAndSwap(key, value, undefined, 0));
  }

  async #valueOf(key: string, owner: string): Promise<string | undefined> {
    const value = await this.database.get(key);
    return value?.startsWith(`${owner} `) ? value : undefined;
  }
}

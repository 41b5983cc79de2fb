import {
  isListed,
  type ListedKey,
  type ListRequest,
  type LockMode,
  type StoreInspection,
  type TransferRequest,
} from '../../../core/contract/index.js';
import type { LeaseRequest, Releaser } from '../../common/lease-hold.js';
import type { CallOptions, RedisConnection, TimedReply } from '../client/redis-connection.js';
import { isWrongType } from '../client/redis-errors.js';
import { wholeMs } from '../client/redis-script.js';
import { renewScript } from '../client/common-scripts.js';
import type { RedisKeys } from './redis-keys.js';
import type { Replicas, Write } from './redis-replicas.js';
import {
  acquireScript,
  inspectScript,
  inspectSharedScript,
  isGranted,
  joinScript,
  leaveScript,
  releaseScript,
  renewSharedScript,
  transferScript,
  type AcquireReply,
} from './redis-scripts.js';

const NOBODY = '0'.repeat(32);

interface AcquireCall extends LeaseRequest {
  readonly label: string;
  readonly wait: boolean;
  readonly mode?: LockMode;
}

/** Typed wrappers around the lock scripts. */
export class RedisLocks implements Releaser {
  /** Until this process requests a shared lock or a permit, its clean-up can skip the shared holders. */
  #shares = false;
  readonly shared: Releaser = {
    release: (key, owner) => {
      this.#releaseAgain(key, owner, true);
      return this.leave(key, owner);
    },
  };

  constructor(
    private readonly connection: RedisConnection,
    private readonly keys: RedisKeys,
    /** Returns the current `queueArgument()`. */
    private readonly queue: () => string,
    private readonly replicas?: Replicas,
  ) {}

  acquire(call: AcquireCall, options?: CallOptions): Promise<TimedReply<AcquireReply>> {
    const { key, owner, label, ttl, wait, mode } = call;
    const limit = mode?.limit ?? 1;
    const { keys } = this;
    const names = [keys.lock(key), keys.queue(key), keys.fence(key)];
    const args = [owner, wholeMs(ttl), label, this.queue()];
    if (limit === 1) {
      if (!wait) args.push('once');
      return this.#write({ script: acquireScript, keys: names, args, ttl, hasWritten: isGranted }, options);
    }
    this.#shares = true;
    args.push(wait ? '1' : '', limit === Infinity ? '0' : String(limit));
    names.push(keys.holders(key));
    return this.#write({ script: joinScript, keys: names, args, ttl, hasWritten: isGranted }, options);
  }

  /** Leaves the queue, and releases the key if the owner holds it. */
  async release(key: string, owner: string): Promise<boolean> {
    if (this.connection.hasLateCalls) this.#releaseAgain(key, owner, false);
    // An exclusive owner does not hold a key that is shared.
    return (await this.#release(key, owner)).reply === true;
  }

  /** Like {@link release}, for an owner that may still have requests in flight. */
  async abandon(key: string, owner: string): Promise<void> {
    await this.connection.settled(this.keys.lock(key));
    if (this.connection.hasLateCalls) this.#releaseAgain(key, owner, false);
    const { reply } = await this.#release(key, owner);
    // On a shared key, only this script wakes the waiters that the owner has kept from joining the holders.
    if (this.#shares || reply === 'shared') await this.shared.release(key, owner);
  }

  async leave(key: string, owner: string, onlyQueue = false): Promise<boolean> {
    const keys = [...this.#lockAndQueue(key), this.keys.holders(key)];
    const args = [owner, this.queue(), onlyQueue ? '1' : ''];
    return (await this.connection.run(leaveScript, keys, args)).reply;
  }

  /** Releases a reservation, unless its owner has confirmed the lock in the meantime. */
  async decline(key: string, owner: string): Promise<void> {
    await this.#release(key, owner, `${owner}:0:`);
    if (this.#shares) await this.leave(key, owner, true);
  }

  slotOf(key: string): number {
    return this.keys.slot(key);
  }

  /** The leases must be in one slot. */
  renew(calls: readonly LeaseRequest[]): Promise<TimedReply<boolean[]>> {
    const keys = calls.map(({ key }) => this.keys.lock(key));
    return this.#write({ script: renewScript, keys, ...renewalOf(calls) });
  }

  renewShared(calls: readonly LeaseRequest[]): Promise<TimedReply<boolean[]>> {
    const keys = calls.flatMap(({ key }) => [this.keys.lock(key), this.keys.holders(key)]);
    return this.#write({ script: renewSharedScript, keys, ...renewalOf(calls) });
  }

  /** The reply is the new fencing token, or `undefined` if `from` does not hold the key. */
  transfer({ key, from, owner, ttl, label }: TransferRequest): Promise<TimedReply<bigint | undefined>> {
    const keys = [this.keys.lock(key), this.keys.fence(key)];
    const args = [from, owner, wholeMs(ttl), label];
    const hasWritten = (fence: bigint | undefined): boolean => fence !== undefined;
    return this.#write({ script: transferScript, keys, args, ttl, hasWritten, noRetry: true });
  }

  async inspect(key: string): Promise<StoreInspection | undefined> {
    const { reply } = await this.connection.run(inspectScript, this.#lockAndQueue(key), []);
    if (reply !== 'shared') return reply;
    return (await this.connection.run(inspectSharedScript, [this.keys.holders(key), this.keys.queue(key)], [])).reply;
  }

  async list(request: ListRequest): Promise<ListedKey[]> {
    const { prefix, limit } = request;
    const listed = new Map<string, ListedKey>();
    for await (const names of this.connection.scan(this.keys.lockStart(prefix))) {
      // SCAN may return a name more than once.
      const keys = new Set(
        names.flatMap((name) => this.keys.keyOf(name) ?? []).filter((key) => isListed(key, request)),
      );
      for (const key of listed.keys()) keys.delete(key);
      const found = await Promise.all(
        [...keys]
          .slice(0, limit - listed.size)
          .map(async (key) => ({ key, held: await this.inspect(key).catch(skipWrongType) })),
      );
      for (const { key, held } of found) if (held !== undefined) listed.set(key, { key, ...held });
      if (listed.size >= limit) break;
    }
    return [...listed.values()];
  }

  /** An `owner` of `''` removes all holders. */
  async forceRelease(key: string, owner = ''): Promise<boolean> {
    const { reply } = await this.#release(key, NOBODY, owner);
    return reply === 'shared' ? this.leave(key, owner) : reply;
  }

  /** A timed-out attempt may reacquire the key, so this releases it again once that has settled. */
  #releaseAgain(key: string, owner: string, isShared: boolean): void {
    const release = () => (isShared ? this.leave(key, owner) : this.#release(key, owner));
    this.connection.afterLateCalls(this.keys.lock(key), () => void release().catch(() => undefined));
  }

  /** `expected` is the required prefix of the lock's value. */
  #release(key: string, owner: string, expected?: string): Promise<TimedReply<boolean | 'shared'>> {
    const args = expected === undefined ? [owner, this.queue()] : [owner, this.queue(), expected];
    return this.connection.run(releaseScript, this.#lockAndQueue(key), args);
  }

  #write<T>(write: Write<T>, options?: CallOptions): Promise<TimedReply<T>> {
    return this.replicas?.run(write, options) ?? this.connection.run(write.script, write.keys, write.args, options);
  }

  #lockAndQueue(key: string): string[] {
    return [this.keys.lock(key), this.keys.queue(key)];
  }
}

function renewalOf(calls: readonly LeaseRequest[]): Omit<Write<boolean[]>, 'script' | 'keys'> {
  return {
    args: calls.flatMap(({ owner, ttl }) => [owner, wholeMs(ttl)]),
    ttl: Math.max(...calls.map(({ ttl }) => ttl)),
    hasWritten: () => true,
  };
}

/** A key of another type must not hide the other locks. */
function skipWrongType(error: unknown): undefined {
  if (isWrongType(error)) return undefined;
  throw error;
}

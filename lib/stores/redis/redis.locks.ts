import {
  isListed,
  type ListedKey,
  type ListRequest,
  type LockMode,
  type StoreInspection,
  type TransferRequest,
} from '../../core/contract/index.js';
import { isWrongType } from '../redis-client/redis.errors.js';
import { renewScript, whole } from '../redis-client/redis.script.js';
import type { Lease, Releaser } from '../shared/lease.hold.js';
import { RAW_REPLY, type ReplyHandler } from './redis.call.js';
import type { TimedReply, RedisConnection } from './redis.connection.js';
import type { RedisKeys } from './redis.keys.js';
import { acquireScript, inspectScript, releaseScript, transferScript, type AcquireReply } from './redis.scripts.js';
import { inspectSharedScript, joinScript, leaveScript, renewSharedScript } from './redis.shared.scripts.js';

export interface AcquireCall extends Lease {
  readonly label: string;
  /** Whether to queue when somebody else holds the key. */
  readonly wait: boolean;
  /** The lock mode. Default: exclusive. */
  readonly mode?: LockMode;
}

const NOBODY = '0'.repeat(32);

/** Treats the reply `several` as `false`: an exclusive owner does not hold a key that is shared. */
const WAS_OWNER: ReplyHandler<boolean | 'several', boolean> = { onReply: (reply) => reply === true };

/** A key that was overwritten with another type is not a lock, and must not hide the others. */
function skipWrongType(error: unknown): undefined {
  if (isWrongType(error)) return undefined;
  throw error;
}

/** The script arguments for one owner and key, built once and reused for every attempt and for the release. */
export class LockNames implements Releaser {
  constructor(
    private readonly locks: RedisLocks,
    readonly lock: string,
    readonly queue: string,
    /**
     * The owner and the queue settings, packed into one argument because each argument costs the client time and
     * memory.
     */
    readonly caller: string,
  ) {}

  release(key: string, owner: string): Promise<boolean> {
    return this.locks.release(key, owner, this);
  }
}

/** Typed wrappers around the lock scripts. */
export class RedisLocks {
  /** Whether this process has ever requested a shared lock or a permit. If not, clean-up can skip the shared scripts. */
  #shares = false;
  readonly #afterOwner: string;
  /** Releases shared locks and permits. */
  readonly shared: Releaser = {
    release: (key, owner) => {
      this.#releaseAgain(key, owner, true);
      return this.leave(key, owner);
    },
  };

  constructor(
    private readonly connection: RedisConnection,
    private readonly keys: RedisKeys,
    /** @see queueArgument */
    private readonly queue: string,
  ) {
    this.#afterOwner = `:${queue}`;
  }

  namesOf(key: string, owner: string): LockNames {
    return new LockNames(this, this.keys.lock(key), this.keys.queue(key), owner + this.#afterOwner);
  }

  acquire<R>(
    call: AcquireCall,
    handler: ReplyHandler<AcquireReply, R>,
    names = this.namesOf(call.key, call.owner),
  ): Promise<R> {
    const { key, owner, label, ttl, wait, mode } = call;
    const limit = mode?.limit ?? 1;
    const { keys, queue } = this;
    if (limit > 1) {
      this.#shares = true;
      return this.connection.call(
        joinScript,
        [names.lock, names.queue, keys.fence(key), keys.holders(key)],
        [owner, whole(ttl), label, queue, wait ? '1' : '', limit === Infinity ? '0' : String(limit)],
        handler,
      );
    }
    const { caller } = names;
    // Two literals instead of push(), which would over-allocate the array.
    const args = wait ? [caller, whole(ttl), label] : [caller, whole(ttl), label, 'once'];
    return this.connection.call(acquireScript, [names.lock, names.queue, keys.fence(key)], args, handler);
  }

  /** Leaves the queue, and releases the key if the owner holds it. */
  release(key: string, owner: string, names = this.namesOf(key, owner)): Promise<boolean> {
    if (this.connection.hasLateCalls) this.#releaseAgain(key, owner, false);
    return this.#release(names);
  }

  /** Like {@link release}, for an owner that may still have requests in flight. */
  async abandon(key: string, owner: string): Promise<void> {
    await this.connection.settled(this.keys.lock(key));
    await this.release(key, owner);
    if (this.#shares) await this.shared.release(key, owner);
  }

  /** Releases a shared lock or a permit, and leaves the queue. */
  leave(key: string, owner: string, onlyQueue = false): Promise<boolean> {
    const keys = [...this.#lockAndQueue(key), this.keys.holders(key)];
    const args = [owner, this.queue, onlyQueue ? '1' : ''];
    return this.connection.call<boolean, boolean>(leaveScript, keys, args, RAW_REPLY);
  }

  /** Releases a reservation, unless its owner has claimed the lock in the meantime. */
  async decline(key: string, owner: string): Promise<void> {
    await this.#release(this.namesOf(key, owner), `${owner}:0:`);
    if (this.#shares) await this.leave(key, owner, true);
  }

  /** Returns the key's group. Leases of the same group can be renewed in one call. */
  groupOf(key: string): number {
    return this.keys.group(key);
  }

  /** Renews leases of one group. The reply says for each whether it was extended. */
  renew(calls: readonly Lease[]): Promise<TimedReply<boolean[]>> {
    return this.connection.run(
      renewScript,
      calls.map(({ key }) => this.keys.lock(key)),
      calls.flatMap(({ owner, ttl }) => [owner, whole(ttl)]),
      { confirms: () => true },
    );
  }

  /** Like {@link renew}, for shared locks and permits. */
  renewShared(calls: readonly Lease[]): Promise<TimedReply<boolean[]>> {
    return this.connection.run(
      renewSharedScript,
      calls.flatMap(({ key }) => [this.keys.lock(key), this.keys.holders(key)]),
      calls.flatMap(({ owner, ttl }) => [owner, whole(ttl)]),
      { confirms: () => true },
    );
  }

  /** Returns the new owner's fencing token, or `undefined` if `from` does not hold the key. */
  transfer({ key, from, owner, ttl, label }: TransferRequest): Promise<TimedReply<bigint | undefined>> {
    const keys = [this.keys.lock(key), this.keys.fence(key)];
    return this.connection.run(transferScript, keys, [from, owner, whole(ttl), label], {
      confirms: (fence) => fence !== undefined,
    });
  }

  async inspect(key: string): Promise<StoreInspection | undefined> {
    const { reply } = await this.connection.run(inspectScript, this.#lockAndQueue(key), []);
    if (reply !== 'several') return reply;
    return (await this.connection.run(inspectSharedScript, [this.keys.holders(key), this.keys.queue(key)], [])).reply;
  }

  /** Lists held keys in SCAN order. */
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
          .map(async (key) => ({ key, ...(await this.inspect(key).catch(skipWrongType)) })),
      );
      for (const each of found) if ('owner' in each) listed.set(each.key, each);
      if (listed.size >= limit) break;
    }
    return [...listed.values()];
  }

  async forceRelease(key: string): Promise<boolean> {
    const { lock, queue, caller } = this.namesOf(key, NOBODY);
    const { reply } = await this.connection.run(releaseScript, [lock, queue], [caller, '']);
    return reply === 'several' ? this.leave(key, '') : reply;
  }

  /**
   * Releases again after timed-out attempts have settled, because one of them may reacquire the key. If this fails, the
   * lease expires.
   */
  #releaseAgain(key: string, owner: string, isShared: boolean): void {
    const release = () => (isShared ? this.leave(key, owner) : this.#release(this.namesOf(key, owner)));
    this.connection.afterLateCalls(this.keys.lock(key), () => void release().catch(() => undefined));
  }

  /** @param expected the required prefix of the lock's value. Default: `owner:` */
  #release({ lock, queue, caller }: LockNames, expected?: string): Promise<boolean> {
    const args = expected === undefined ? [caller] : [caller, expected];
    return this.connection.call(releaseScript, [lock, queue], args, WAS_OWNER);
  }

  #lockAndQueue(key: string): string[] {
    return [this.keys.lock(key), this.keys.queue(key)];
  }
}

import { randomBytes } from 'node:crypto';
import { posix } from 'node:path';
import { LockUnavailableError } from '../../core/errors/index.js';
import { MODE, type Calls } from './zookeeper.calls.js';
import type { ZookeeperConnection } from './zookeeper.connection.js';
import { codeOf, ZK } from './zookeeper.errors.js';
import { keyNode } from './zookeeper.names.js';

// Of the keys that are used all the time, whose nodes would only be made again.
const KEPT = 1_000;

/**
 * The nodes of the keys, each with its queue below it. The server removes containers that have become empty, but no more than 10,000 a
 * minute. So a process also removes those that it has not used lately, which fails, as it should, while there are entries below.
 */
export class KeyNodes {
  /** Those that exist as far as is known, the least recently used first. */
  readonly #known = new Set<string>();

  constructor(private readonly root: string) {}

  pathOf(key: string): string {
    return `${this.root}/${keyNode(key)}`;
  }

  /** Those of all keys that were used lately. */
  async all(calls: Calls): Promise<string[]> {
    return (await calls.children(this.root)).map((name) => `${this.root}/${name}`);
  }

  /** Creates the root below the chroot. Then creates and removes an entry, to check the permissions and the server's version. */
  async open(connection: ZookeeperConnection): Promise<void> {
    await this.#makeRoot(connection);
    const probe = `${this.root}/probe-${randomBytes(8).toString('hex')}-`;
    const { path } = await connection.calls.append(probe, Buffer.alloc(0));
    await connection.calls.remove(`${this.root}/${posix.basename(path)}`);
  }

  /** Makes the node, unless it exists as far as is known. */
  async make(path: string, { calls }: ZookeeperConnection): Promise<void> {
    if (!this.#known.has(path)) await calls.create(path, MODE.container);
  }

  /** It was missing. @param failure why it could not be made, if so @throws it, unless the node can be made at the next try */
  async missing(path: string, connection: ZookeeperConnection, failure: unknown): Promise<void> {
    this.#known.delete(path);
    if (failure === undefined || codeOf(failure) === ZK.nodeExists) return;
    if (codeOf(failure) !== ZK.noNode) throw failure as Error;
    await this.#makeRoot(connection);
  }

  /** An entry below it existed just now. */
  used(path: string, { connected, calls }: ZookeeperConnection): void {
    this.#known.delete(path);
    this.#known.add(path);
    const [oldest] = this.#known;
    if (this.#known.size <= KEPT || oldest === undefined) return;
    this.#known.delete(oldest);
    // Nobody waits for it. Who is about to enter finds the node gone, and makes it again.
    if (connected) calls.remove(oldest).catch(() => undefined);
  }

  async #makeRoot({ calls, chroot, address }: ZookeeperConnection): Promise<void> {
    let path = '';
    for (const name of this.root.slice(1).split('/')) {
      const top = path === '';
      path += `/${name}`;
      try {
        await calls.create(path, MODE.persistent);
      } catch (error) {
        const code = codeOf(error);
        if (code === ZK.noNode && top && chroot) {
          const problem = `zookeeper at ${address}: the chroot "${chroot}" does not exist. Make it first`;
          throw new LockUnavailableError(problem, { retryable: false });
        }
        // Without the permission to make it, a root that exists can be used all the same.
        if (code !== ZK.nodeExists && code !== ZK.noAuth) throw error;
      }
    }
  }
}

import { randomBytes } from 'node:crypto';
import { posix } from 'node:path';
import { LockStoreError } from '../../../core/errors/index.js';
import type { ZookeeperConnection } from './zookeeper-client.js';
import { codeOf, unlessGone, ZK } from './zookeeper-errors.js';
import { isKeyNode, keyNode } from './zookeeper-names.js';
import { MODE, type ZookeeperRequests } from './zookeeper-requests.js';

/** The nodes of this many recently used keys are kept, so that they need not be recreated. */
const MAX_KEPT_NODES = 1_000;

/**
 * Manages the parent node of each key's queue. The server deletes empty containers, but at most 10,000 a minute, so
 * each process also deletes those that it has not used recently. That delete fails harmlessly while the node has
 * entries.
 */
export class KeyNodes {
  /** The nodes that are believed to exist, least recently used first. */
  readonly #known = new Set<string>();
  /** The nodes whose sequence counter has run out, each with the zxid at which that was seen. */
  readonly #exhausted = new Map<string, bigint>();

  constructor(private readonly root: string) {}

  pathOf(key: string): string {
    return `${this.root}/${keyNode(key)}`;
  }

  /** The root can have other children, such as another root. */
  async all(requests: ZookeeperRequests): Promise<string[]> {
    return (await requests.children(this.root)).filter(isKeyNode).map((name) => `${this.root}/${name}`);
  }

  /** Creates the root, and probes the permissions and the server's version with an entry. */
  async open(connection: ZookeeperConnection): Promise<void> {
    await this.#makeRoot(connection);
    const probe = `${this.root}/probe-${randomBytes(8).toString('hex')}-`;
    const { path } = await connection.requests.append(probe, Buffer.alloc(0));
    await connection.requests.remove(`${this.root}/${posix.basename(path)}`);
  }

  async make(path: string, { requests }: ZookeeperConnection): Promise<void> {
    if (!this.#known.has(path)) await requests.create(path, MODE.container);
  }

  /** Handles a missing key node. `failure`, the error from creating it, is rethrown unless a retry can succeed. */
  async missing(path: string, connection: ZookeeperConnection, failure: unknown): Promise<void> {
    this.#known.delete(path);
    if (failure === undefined || codeOf(failure) === ZK.nodeExists) return;
    if (codeOf(failure) !== ZK.noNode) throw failure as Error;
    await this.#makeRoot(connection);
  }

  exhausted(path: string, zxid: bigint): void {
    this.#exhausted.set(path, zxid);
  }

  /**
   * Returns whether the queue may be joined. Only a new node has a new counter, so an exhausted one is deleted. That
   * needs an empty queue, which further entries would prevent.
   */
  async admits(path: string, { requests }: ZookeeperConnection): Promise<boolean> {
    const zxid = this.#exhausted.get(path);
    if (zxid === undefined) return true;
    const node = await unlessGone(requests.data(path));
    try {
      // Another process may already have replaced the node.
      if (node && node.stat.czxid.readBigInt64BE() < zxid) await requests.remove(path);
    } catch (error) {
      if (codeOf(error) === ZK.notEmpty) return false;
      throw error;
    }
    this.#exhausted.delete(path);
    this.#known.delete(path);
    return true;
  }

  used(path: string, { connected, requests }: ZookeeperConnection): void {
    this.#known.delete(path);
    this.#known.add(path);
    const [oldest] = this.#known;
    if (this.#known.size <= MAX_KEPT_NODES || oldest === undefined) return;
    this.#known.delete(oldest);
    // A process that is about to enter this queue recreates the node.
    if (connected) requests.remove(oldest).catch(() => undefined);
  }

  async #makeRoot({ requests, chroot, address }: ZookeeperConnection): Promise<void> {
    let path = '';
    for (const name of this.root.slice(1).split('/')) {
      const top = path === '';
      path += `/${name}`;
      try {
        await requests.create(path, MODE.persistent);
      } catch (error) {
        const code = codeOf(error);
        if (code === ZK.noNode && top && chroot) {
          const problem = `zookeeper at ${address}: the chroot "${chroot}" does not exist. Create it first`;
          throw new LockStoreError(problem, { retryable: false });
        }
        // An existing root is usable even without the permission to create it.
        if (code !== ZK.nodeExists && code !== ZK.noAuth) throw error;
      }
    }
  }
}

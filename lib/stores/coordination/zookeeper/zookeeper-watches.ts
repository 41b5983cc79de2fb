import { codeOf, ZK } from './zookeeper-errors.js';
import type { NodeData, ZookeeperRequests } from './zookeeper-requests.js';

interface Watch {
  readonly listeners: Set<() => void>;
  readonly watcher: () => void;
}

/**
 * The client cannot remove a watcher, so all listeners of a path share one until it fires. Every entry is eventually
 * deleted, so watchers do not accumulate.
 */
export class ZookeeperWatches {
  readonly #watches = new Map<string, Watch>();

  constructor(private readonly requests: ZookeeperRequests) {}

  /** Reads a node, and calls `notify` once when it changes or is deleted. */
  async read(path: string, notify: () => void): Promise<{ readonly stop: () => void; readonly node: NodeData }> {
    const watch = this.#watches.getOrInsertComputed(path, () => this.#create(path));
    watch.listeners.add(notify);
    const stop = (): void => void watch.listeners.delete(notify);
    try {
      return { stop, node: await this.requests.data(path, watch.watcher) };
    } catch (error) {
      stop();
      // A missing node registers no watcher. After a lost reply one may be registered, but its event finds no listener.
      if (codeOf(error) === ZK.noNode || watch.listeners.size === 0) this.#remove(path, watch);
      throw error;
    }
  }

  /** Wakes all waiters, so that they poll again. */
  end(): void {
    for (const { watcher } of [...this.#watches.values()]) watcher();
  }

  #create(path: string): Watch {
    const watch: Watch = {
      listeners: new Set(),
      watcher: () => {
        this.#remove(path, watch);
        for (const notify of watch.listeners) notify();
      },
    };
    return watch;
  }

  #remove(path: string, watch: Watch): void {
    if (this.#watches.get(path) === watch) this.#watches.delete(path);
  }
}

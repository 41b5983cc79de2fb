import { AsyncContext } from './async-context.js';
import type { Backend } from './backend.js';
import type { Hold } from './hold.js';
import { isReleased } from './lock-handle.js';
import type { Lock } from './lock.js';

class Link {
  constructor(
    readonly lock: Lock,
    readonly holds: readonly Hold[],
    readonly outer: Link | undefined,
  ) {}
}

/** The locks that the current async call chain runs under. Work that it starts runs under them too, while they are held. */
export class CallChain {
  readonly #links = new AsyncContext<Link>();

  run<T>(lock: Lock, holds: readonly Hold[], body: (lock: Lock) => T): Promise<Awaited<T>> {
    return this.#links.runAsync(new Link(lock, holds, this.#innermost()), body, lock);
  }

  // Work that starts itself again from within a body would otherwise drag all its past locks along.
  #innermost(): Link | undefined {
    let link = this.#links.get();
    while (link !== undefined && isPast(link)) link = link.outer;
    return link;
  }

  /** The innermost lock that has not been released, of `key` if one is given. It may be lost. */
  current(key?: string): Lock | undefined {
    for (let link = this.#links.get(); link !== undefined; link = link.outer) {
      if ((key === undefined || link.lock.keys.includes(key)) && !isPast(link)) return link.lock;
    }
    return undefined;
  }

  get holds(): boolean {
    for (let link = this.#links.get(); link !== undefined; link = link.outer) if (link.lock.held) return true;
    return false;
  }

  /** How many locks the current call chain remembers. */
  get depth(): number {
    let depth = 0;
    for (let link = this.#links.get(); link !== undefined; link = link.outer) depth += 1;
    return depth;
  }

  /** The chain's own hold of a key, while it is held. */
  holdOf(backend: Backend, key: string): Hold | undefined {
    for (let link = this.#links.get(); link !== undefined; link = link.outer) {
      const found = link.holds.find((hold) => hold.backend === backend && hold.key === key);
      if (found?.held) return found;
    }
    return undefined;
  }
}

// A lock that is lost is not past: its body has to find out.
function isPast({ lock, holds }: Link): boolean {
  return holds.length === 0 ? isReleased(lock) : holds.every((hold) => hold.releaseCalled);
}

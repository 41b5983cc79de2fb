import { AsyncContext } from '../../../utils/async-context.js';
import { canonicalKey } from '../../keys/index.js';
import type { Backend } from '../backend/backend.js';
import type { HoldSet } from './hold-set.js';
import type { Hold } from './hold.js';
import { LockHandle, type Lock, type LockBody } from './lock.js';

interface Entry {
  readonly holds: HoldSet;
  readonly lock: Lock;
}

interface Link {
  /** Cleared when the call ends, so that background work started by the callback does not retain the lock in memory. */
  entry: Entry | undefined;
  outer: Link | undefined;
}

/** A callback's position in the call chain. */
interface ChainScope {
  /** Runs the callback, and all async work that it starts, under the lock. */
  run<T>(body: LockBody<T>): Promise<T>;
  /** Removes the lock from the chain of any work that is still running. */
  end(): void;
}

/**
 * Tracks the locks that the current async call chain holds. A lost lock stays in the chain, so that its callback can
 * detect the loss.
 */
export class CallChain {
  readonly #links = new AsyncContext<Link>();

  open(holds: HoldSet): ChainScope {
    const lock = new LockHandle(holds);
    const link: Link = { entry: { holds, lock }, outer: skipEnded(this.#links.get()) };
    return {
      // A Prisma or Knex query only starts when its `then()` is called, which must happen in this context.
      run: (body) => this.#links.run(link, () => Promise.resolve(body(lock))),
      end: () => {
        link.entry = undefined;
        link.outer = skipEnded(link.outer);
      },
    };
  }

  /** Returns the innermost lock, or the innermost one that includes `key`. It may be lost. */
  current(key?: string): Lock | undefined {
    // The key is not validated, and an invalid one is not held.
    const wanted = typeof key === 'string' ? canonicalKey(key) : key;
    return this.#entries().find(({ holds }) => wanted === undefined || holds.keys.includes(wanted))?.lock;
  }

  /** Returns the chain's holds of a key, innermost first. They may be lost. */
  holdsOf(backend: Backend, key: string): Hold[] {
    return this.#entries().flatMap(({ holds }) =>
      holds.holds.filter((hold) => hold.backend === backend && hold.key === key),
    );
  }

  /** Whether the chain has a lock that is not known to be lost. */
  get isLocked(): boolean {
    return this.#entries().some(({ holds }) => holds.lostError === undefined);
  }

  /** Returns the locks that have not been released, innermost first. */
  #entries(): Entry[] {
    const entries: Entry[] = [];
    for (let link = this.#links.get(); link !== undefined; link = link.outer) {
      const { entry } = link;
      if (entry !== undefined && !entry.holds.isReleased) entries.push(entry);
    }
    return entries;
  }
}

function skipEnded(first: Link | undefined): Link | undefined {
  let link = first;
  while (link !== undefined && link.entry === undefined) link = link.outer;
  return link;
}

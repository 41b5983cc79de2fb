import { AsyncContext } from '../../../utils/async-context.js';
import type { LockLostError } from '../../errors/index.js';
import { canonicalKey } from '../../keys/index.js';
import type { Backend } from '../backend/backend.js';
import type { LockCall } from '../calls/lock-request.js';
import type { HoldSet } from './hold-set.js';
import type { Hold } from './hold.js';
import { LockHandle, type Lock, type LockBody } from './lock.js';

interface Entry {
  readonly chain: CallChain;
  readonly onLost: LockCall['options']['onLost'];
  readonly holds: HoldSet;
  readonly lock: Lock;
}

interface Link {
  /** Cleared when the call ends, so that its background work does not keep the lock in memory. */
  entry: Entry | undefined;
  outer: Link | undefined;
}

/** Shared by all engines, because a transaction belongs to none. */
const links = new AsyncContext<Link>('call');

interface ChainScope {
  run<T>(body: LockBody<T>): Promise<T>;
  end(): void;
}

/** Tracks the locks of the async call chain. A lost lock stays in it, so that its callback can detect the loss. */
export class CallChain {
  open(holds: HoldSet, onLost: Entry['onLost']): ChainScope {
    const lock = new LockHandle(holds);
    const link: Link = { entry: { chain: this, onLost, holds, lock }, outer: skipEnded(links.get()) };
    return {
      // A Prisma or Knex query only starts when its `then()` is called, which must happen in this context.
      run: (body) => links.run(link, () => Promise.resolve(body(lock))),
      end: () => {
        link.entry = undefined;
        link.outer = skipEnded(link.outer);
      },
    };
  }

  current(key?: string): Lock | undefined {
    // The key is not validated, and an invalid one is not held.
    const wanted = typeof key === 'string' ? canonicalKey(key) : key;
    return this.#entries().find(({ holds }) => wanted === undefined || holds.keys.includes(wanted))?.lock;
  }

  /** Innermost first, including lost holds. */
  holdsOf(backend: Backend, key: string): Hold[] {
    return this.#entries().flatMap(({ holds }) =>
      holds.holds.filter((hold) => hold.backend === backend && hold.key === key),
    );
  }

  get isLocked(): boolean {
    return this.#entries().some(({ holds }) => holds.lostError === undefined);
  }

  #entries(): Entry[] {
    return allEntries().filter(({ chain }) => chain === this);
  }
}

export const isUnderAnyLock = (): boolean => allEntries().some(({ holds }) => holds.lostError === undefined);

/** Returns a loss that forbids the running code to commit. A key that an inner call has locked again is not lost. */
export function lossInCallChain(): LockLostError | undefined {
  const inner: Hold[] = [];
  for (const { holds, onLost } of allEntries()) {
    for (const hold of holds.holds) {
      const loss = hold.lossBeforeCommit(onLost);
      if (loss && !inner.some((each) => each !== hold && each.backend === hold.backend && each.key === hold.key))
        return loss;
      inner.push(hold);
    }
  }
  return undefined;
}

/** Innermost first. */
function allEntries(): Entry[] {
  const entries: Entry[] = [];
  for (let link = links.get(); link !== undefined; link = link.outer) {
    const { entry } = link;
    if (entry !== undefined && !entry.holds.isReleased) entries.push(entry);
  }
  return entries;
}

function skipEnded(first: Link | undefined): Link | undefined {
  let link = first;
  while (link !== undefined && link.entry === undefined) link = link.outer;
  return link;
}

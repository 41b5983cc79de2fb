import { HAND_OFF_BITS } from '../../../../lib/core/contract/index.js';
import type { Lock } from '../../../../lib/index.js';
import { checkHolds } from '../../../support/checkers.js';
import type { World } from '../../model/world.js';
import type { Invariant } from '../workload.js';
import { DETACHED_TTL_MS } from './plan.js';

export interface Holder {
  readonly name: string;
  readonly process: string;
  readonly lock: Lock;
  readonly token: bigint;
  /** The holder whose handle this one has resumed. */
  readonly predecessor: Holder | undefined;
}

/** A handle, and the delays of the attempts to resume it. */
export interface Detachment {
  readonly holder: Holder;
  readonly delays: readonly number[];
}

export interface History {
  readonly world: World;
  /** In the order in which they got their locks. */
  readonly holders: Holder[];
  readonly detachments: Detachment[];
}

/** Checked after every step. */
export const STATE_INVARIANTS: Record<string, Invariant<History>> = {
  *'a valid holder has a lease of its own in the store'({ holders, world }) {
    const claimed = new Set<string>();
    for (const { name, process, lock } of holders.filter(({ lock }) => lock.held)) {
      for (const key of lock.keys) {
        const [grant] = world.server.holdersOf(key);
        const isCovered = grant?.process === process && grant.expiresAt >= world.timeline.now + lock.remaining();
        if (!isCovered || claimed.has(key)) yield `${name} relies on ${key}`;
        claimed.add(key);
      }
    }
  },
};

/** Checked once, at the end of a run. */
export const HISTORY_INVARIANTS: Record<string, Invariant<History>> = {
  *'a handle is resumed only if nobody has held its keys since'({ holders }) {
    for (const [index, { name, lock, predecessor }] of holders.entries()) {
      if (predecessor === undefined) continue;
      const between = holders.slice(holders.indexOf(predecessor) + 1, index);
      const other = between.find((holder) => holder.lock.keys.some((key) => lock.keys.includes(key)));
      if (other !== undefined) yield `${name} resumed the lock of ${predecessor.name} after ${other.name}`;
    }
  },

  *'tokens grow'({ holders }) {
    const holds = holders.flatMap(({ name, lock, token }, index) =>
      lock.keys.map((key) => ({ name, key, token, limit: 1, from: index, to: index + 1 })),
    );
    for (const { later } of checkHolds(holds).regressions) yield `${later.name} has ${later.token >> HAND_OFF_BITS}`;
  },

  *'without faults, a handle can be resumed until it expires'({ holders, detachments, world }) {
    if (world.environment.faults.length > 0) return;
    for (const { holder, delays } of detachments) {
      const wasInTime = Math.min(...delays) < DETACHED_TTL_MS / 2;
      if (wasInTime && !holders.some(({ predecessor }) => predecessor === holder))
        yield `nobody resumed ${holder.name}`;
    }
  },
};

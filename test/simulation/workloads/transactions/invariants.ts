import type { Lock, LockOptions } from '../../../../lib/index.js';
import type { World } from '../../model/world.js';
import type { Invariant } from '../workload.js';

export interface TransactionRecord {
  readonly outer: TransactionRecord | undefined;
  /** The callback runs, or it has returned and the commit is in flight, or that has ended. */
  state: 'running' | 'committing' | 'ended';
  /** The time at which the callback has returned. */
  returnedAt?: number;
}

/** A call whose callback has started. */
export interface CallRecord {
  readonly name: string;
  readonly process: string;
  readonly options: LockOptions;
  readonly lock: Lock;
  readonly token: bigint;
  readonly startedAt: number;
  /** The transaction whose code has made the call. */
  readonly outer: TransactionRecord | undefined;
  /** The transactions whose callbacks it has started in, innermost first. */
  readonly transactions: readonly TransactionRecord[];
}

export interface History {
  readonly world: World;
  /** In the order of their starts. */
  readonly calls: CallRecord[];
  /** The calls that have started although an earlier one had uncommitted writes. */
  readonly earlyStarts: { readonly call: CallRecord; readonly writer: CallRecord }[];
  /** The calls that were refused although nothing else had their keys. */
  readonly needlessRefusals: string[];
}

export const limitOf = ({ mode, permits = 1 }: LockOptions): number => (mode === 'shared' ? Infinity : permits);

export const shareKey = (one: Pick<Lock, 'keys'>, other: Pick<Lock, 'keys'>): boolean =>
  one.keys.some((key) => other.keys.includes(key));

/** Returns the innermost transaction that has yet to commit what an exclusive call has written. */
export function uncommittedIn({ options, transactions }: CallRecord): TransactionRecord | undefined {
  if (limitOf(options) > 1 || options.ignoreTransaction) return undefined;
  return transactions.find(({ state }) => state !== 'ended');
}

/** Checked after every step. */
export const STATE_INVARIANTS: Record<string, Invariant<History>> = {
  *'a valid holder has a lease in the store'({ calls, world }) {
    for (const { name, process, lock } of calls.filter(({ lock }) => lock.held)) {
      const until = world.timeline.now + lock.remaining();
      for (const key of lock.keys)
        if (!world.server.holdersOf(key).some((grant) => grant.process === process && grant.expiresAt >= until))
          yield `${name} relies on ${key}`;
    }
  },

  *'calls exclude each other, also in one transaction'({ calls }) {
    const running = calls.filter(({ lock }) => lock.held);
    for (const { name, options, lock } of running) {
      for (const key of lock.keys) {
        const holders = running.filter((other) => other.lock.keys.includes(key));
        if (holders.length > limitOf(options)) yield `${name} is one of ${holders.length} holders of ${key}`;
      }
    }
  },
};

/** Checked once, at the end of a run. */
export const HISTORY_INVARIANTS: Record<string, Invariant<History>> = {
  *'without faults, no call from outside starts before the commit, unless a time limit has ended the lock'(history) {
    if (history.world.environment.faults.length > 0) return;
    for (const { call, writer } of history.earlyStarts) {
      const { maxHold = Infinity, renew = true } = writer.options;
      if (renew && call.startedAt < writer.startedAt + Number(maxHold))
        yield `${call.name} started before the commit of ${writer.name}`;
    }
  },

  *'without faults, a transaction does not wait for itself'({ needlessRefusals, world }) {
    if (world.environment.faults.length === 0) yield* needlessRefusals;
  },

  *'tokens grow, and only the calls of one transaction share one'({ calls }) {
    const writers = calls.filter(({ options }) => limitOf(options) === 1);
    for (const [index, call] of writers.entries()) {
      for (const earlier of writers.slice(0, index).filter(({ lock }) => shareKey(lock, call.lock))) {
        // The call may have borrowed one key, and got the others after the end of its transaction.
        const mayShare = earlier.transactions.length > 0 && earlier.process === call.process;
        if (call.token < earlier.token || (call.token === earlier.token && !mayShare))
          yield `${call.name} has ${call.token}, after ${earlier.token} of ${earlier.name}`;
      }
    }
  },
};

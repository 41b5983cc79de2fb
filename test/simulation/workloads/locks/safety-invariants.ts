import { getEventListeners } from 'node:events';
import { LockErrorCode } from '../../../../lib/index.js';
import { checkHolds, lostUpdates, type Interval } from '../../../support/checkers.js';
import type { Invariant } from '../workload.js';
import {
  ancestorsWith,
  isExclusive,
  isRevoked,
  mayReenter,
  shareKey,
  TIMER_TOLERANCE_MS,
  type Call,
  type Holder,
  type Records,
} from './records.js';

/** The invariants that hold at every moment, under any fault. */
export const STATE_INVARIANTS: Record<string, Invariant<Records>> = {
  *'valid holders do not conflict'(records) {
    const valid = validHolders(records);
    if (valid.length < 2) return;
    for (const key of new Set(valid.flatMap(({ call }) => call.keys))) {
      const calls = valid
        .filter((holder) => holder.call.keys.includes(key) && !isRevoked(holder, key))
        .map(({ call }) => call);
      const holds = withoutReentries(calls, key).map((call) => intervalOf(call.holder!, key, 0, Infinity));
      if (checkHolds(holds).overlaps.length > 0) yield `${calls.map(({ name }) => name).join(' and ')} hold ${key}`;
    }
  },

  *'a holder never assumes a longer lease than the store has'(records) {
    for (const holder of validHolders(records)) {
      const { call, grants, validUntil } = holder;
      for (const key of call.keys) {
        const covered = grants.some((grant) => grant.key === key && grant.expiresAt >= validUntil);
        if (!covered && !isRevoked(holder, key)) yield `${call.name} relies on ${key} until ${validUntil}`;
      }
    }
  },

  *'a lock ends at maxHold'(records) {
    for (const { call, startedAt, validUntil } of validHolders(records)) {
      if (validUntil > startedAt + call.options.maxHold && !mayReenter(call)) {
        yield `${call.name} is valid until ${validUntil}`;
      }
    }
  },
};

/** The invariants that hold for the history of every run, under any fault. */
export const SAFETY_INVARIANTS: Record<string, Invariant<Records>> = {
  *'a callback starts only with all its keys valid'({ holders }) {
    for (const { call, validAtStart } of holders) if (!validAtStart) yield `${call.name} started without its lock`;
  },

  *'a fenced counter loses no update'({ counters }) {
    for (const [key, counter] of counters) {
      if (lostUpdates(counter) !== 0) yield `the counter of ${key} has lost ${lostUpdates(counter)} updates`;
    }
  },

  *'tokens grow'({ holders }) {
    const holds = holders.flatMap((holder, index) =>
      holder.call.keys
        // The token may be that of a further key, acquired after this one was revoked.
        .filter((key) => !((holder.call.keys.length > 1 || mayReenter(holder.call)) && isRevoked(holder, key)))
        .map((key) => intervalOf(holder, key, index, index + 1)),
    );
    for (const { earlier, later } of checkHolds(holds).regressions) {
      const { holder, key } = later;
      if (mayReenter(holder.call, [key]) || isRevoked(holder, key)) continue;
      yield `${holder.call.name} got ${later.token} for ${key} after ${earlier.holder.call.name} got ${earlier.token}`;
    }
  },

  *'a reentrant call does not replace a lost lock'({ holders }) {
    for (const { call, startedAt } of holders.filter(({ call }) => call.options.reentrant)) {
      for (const key of call.keys) {
        const [ancestor] = ancestorsWith(call, key);
        if (ancestor?.call.keys.length === 1 && ancestor.lostAt < startedAt && startedAt < ancestor.releasedAt) {
          yield `${call.name} ran after ${ancestor.call.name} had lost ${key}`;
        }
      }
    }
  },

  *'the signal aborts when the lease ends'({ holders }) {
    for (const { call, validUntil, lostAt, interruptedAt, releasedAt } of holders) {
      const deadline = validUntil + TIMER_TOLERANCE_MS;
      if (
        Math.min(lostAt, interruptedAt, releasedAt) > deadline &&
        !call.process.host.wasPaused(validUntil, deadline)
      ) {
        yield `the lease of ${call.name} ended at ${validUntil}, and its signal aborted at ${lostAt}`;
      }
    }
  },

  *'a call settles as its callback did'({ holders }) {
    for (const { call, outcome, lostAt, releasedAt } of holders) {
      const throwsOnLoss = outcome === 'returned' && call.options.onLost === 'throw';
      // A loss can also come to light at the release, without an abort.
      const mustThrow = throwsOnLoss && (lostAt < releasedAt || call.outcome === LockErrorCode.Lost);
      if (call.outcome !== (mustThrow ? LockErrorCode.Lost : outcome)) {
        yield `the callback of ${call.name} ${outcome}, but the outcome is ${call.outcome}`;
      }
    }
  },

  *'a refusal has the right error'({ calls }) {
    for (const call of calls) {
      if (call.holder === undefined && !isPossibleRefusal(call)) yield `${call.name} ended with ${call.outcome}`;
    }
  },

  *'listeners run in the async context of their own caller'({ notifications }) {
    for (const { event, call, context } of notifications) {
      if (context === undefined || outermost(context) !== outermost(call)) {
        yield `"${event}" of ${call.name} ran in the context of ${context?.name ?? 'no call'}`;
      }
    }
  },

  *'no abort listener leaks'({ calls }) {
    for (const { name, signal } of calls) {
      if (signal && getEventListeners(signal, 'abort').length > 0) yield `the signal of ${name} still has a listener`;
    }
  },
};

function validHolders({ holders, world }: Records): Holder[] {
  return holders.filter(({ releasedAt, validUntil }) => releasedAt === Infinity && validUntil > world.timeline.now);
}

function intervalOf(holder: Holder, key: string, from: number, to: number): Interval & { readonly holder: Holder } {
  return { holder, key, token: holder.token, limit: holder.call.options.limit, from, to };
}

function outermost(call: Call): Call {
  return call.ancestors.at(-1)?.call ?? call;
}

/** Removes the calls that may share the lock of another of `calls`. */
function withoutReentries(calls: readonly Call[], key: string): Call[] {
  const distinct = calls.filter((call) => !mayReenter(call, [key]));
  for (const call of calls) {
    if (!distinct.some((other) => outermost(other) === outermost(call))) distinct.push(call);
  }
  return distinct;
}

function isPossibleRefusal(call: Call): boolean {
  switch (call.outcome) {
    case 'aborted':
      return call.waitEndedAt >= call.calledAt + call.options.abortAfter;
    case LockErrorCode.Shutdown:
      return call.waitEndedAt >= call.process.shutdownAt;
    case LockErrorCode.Lost:
      return call.keys.length > 1 || mayReenter(call);
    case LockErrorCode.Reentrancy:
      // Only the upgrade of a shared lock is an error for such a call.
      if (call.handlesContention && !mayReenter(call)) return false;
      return call.ancestors.some((ancestor) => shareKey(ancestor.call, call));
    case LockErrorCode.Contended:
      return call.handlesContention || !isBlockedByAncestor(call);
    default:
      return call.outcome === LockErrorCode.Unavailable;
  }
}

function isBlockedByAncestor(call: Call): boolean {
  return call.ancestors.some(
    (ancestor) =>
      call.keys.every((key) => ancestor.call.keys.includes(key)) &&
      (isExclusive(call) || isExclusive(ancestor.call)) &&
      Math.min(ancestor.validUntil, ancestor.releasedAt) > call.waitEndedAt,
  );
}

import { HAND_OFF_BITS, leaseDeadline } from '../../../../lib/core/contract/index.js';
import { LockErrorCode } from '../../../../lib/index.js';
import type { Invariant } from '../workload.js';
import {
  ancestorsWith,
  exceedLimit,
  isExclusive,
  isShared,
  mayReenter,
  pairs,
  queuesOnArrival,
  shareKey,
  TIMER_TOLERANCE_MS,
  type Call,
  type Holder,
  type Records,
} from './records.js';

/** The longest interval between two polls, by the engine or by the store's client. */
const MAX_POLL_INTERVAL_MS = 625;

interface Period {
  readonly from: number;
  readonly to: number;
}

/** The invariants of waiting that hold under any fault. */
export const WAITING_INVARIANTS: Record<string, Invariant<Records>> = {
  *'a wait ends by its timeout or abort'(records) {
    for (const call of records.calls) {
      const { name, options, calledAt, waitEndedAt, process } = call;
      const wait = options.wait > 0 ? options.wait + extraTime(call) : singleAttemptTime(records, call);
      const deadline = calledAt + Math.min(wait, options.abortAfter) + TIMER_TOLERANCE_MS;
      const dueAt = calledAt + Math.min(options.wait, options.abortAfter);
      if (waitEndedAt > deadline && !process.host.wasPaused(dueAt, deadline)) {
        yield `${name} waited ${waitEndedAt - calledAt} ms`;
      }
    }
  },

  *'a contended call uses its whole wait'({ calls }) {
    for (const { name, options, calledAt, waitEndedAt } of calls.filter(wasContended)) {
      if (options.maxWaiters === Infinity && waitEndedAt < calledAt + options.wait) {
        yield `${name} gave up after ${waitEndedAt - calledAt} ms`;
      }
    }
  },

  *'a caller passes an earlier exclusive waiter of its process only with an inherited request'({ calls, holders }) {
    for (const [index, writer] of calls.entries()) {
      if (!queuesOnArrival(writer) || !isExclusive(writer)) continue;
      const isRival = (call: Call): boolean => areLocalRivals(call, writer);
      const unclaimed = calls.slice(0, index).filter((call) => isRival(call) && mayLeaveRequest(call, writer.calledAt));
      const leases = new Set<bigint>();
      for (const later of calls.slice(index).filter((call) => isRival(call) && queuesOnArrival(call))) {
        if (!later.holder) continue;
        const passed = writer.holder
          ? holders.indexOf(later.holder) < holders.indexOf(writer.holder)
          : later.waitEndedAt < writer.waitEndedAt;
        // A group of readers inherits one request together.
        const lease = later.holder.token >> HAND_OFF_BITS;
        if (!passed || (isShared(later) && leases.has(lease))) continue;
        leases.add(lease);
        const inherited = unclaimed.findIndex(({ options }) => options.limit === later.options.limit);
        if (isExclusive(later) || inherited < 0) yield `${later.name} passed ${writer.name}`;
        else unclaimed.splice(inherited, 1);
      }
    }
  },

  *'maxWaiters bounds the local queue'({ calls }) {
    const queued = calls.filter(queuesOnArrival);
    for (const [index, call] of queued.entries()) {
      const ahead = queued
        .slice(0, index)
        .filter((other) => areLocalRivals(other, call) && other.waitEndedAt > call.calledAt);
      if (ahead.length - call.options.limit >= call.options.maxWaiters && call.waitEndedAt > call.calledAt) {
        yield `${call.name} queued behind ${ahead.length} callers`;
      }
    }
  },

  *'hand-offs stay within their limits'({ holders, world }) {
    const { max, time } = world.environment.handOff;
    for (const holder of holders.filter(({ call }) => queuesOnArrival(call))) {
      const count = handOffsOf(holder);
      const first = holders.find(({ token }) => token === holder.token - BigInt(count)) ?? holder;
      const elapsed = holder.startedAt - first.startedAt;
      if (count > max || elapsed > time) yield `${holder.call.name} got hand-off ${count} after ${elapsed} ms`;
    }
  },

  *'an outage is not reported as contention'(records) {
    for (const call of records.calls.filter(wasContended)) {
      if (!hasEvidenceOfContention(records, call)) yield `${call.name} had no current sign of another holder`;
    }
  },
};

/** The invariants of liveness and fairness, which hold only in undisturbed runs. */
export const UNDISTURBED_INVARIANTS: Record<string, Invariant<Records>> = {
  *'free capacity is not refused'(records) {
    for (const call of records.calls.filter(wasContended)) {
      const period = { from: call.calledAt - transferTime(records), to: call.waitEndedAt };
      const isFull = call.keys.some((key) => exceedLimit([call, ...rivals(records, call, key, period)]));
      if (!isFull) yield `${call.name} was refused`;
    }
  },

  *'nobody keeps waiting for a free key'(records) {
    const { calls, world } = records;
    // Nobody is notified when a lease expires.
    const polls = world.environment.store === 'polling' || calls.some(({ options }) => !options.renew);
    const delayPerKey = transferTime(records) + (polls ? MAX_POLL_INTERVAL_MS : 0);
    for (const call of calls) {
      for (const from of [call.calledAt, ...calls.map((other) => demandOf(other).to + 1)]) {
        const period = { from, to: from + call.keys.length * delayPerKey };
        if (from < call.calledAt || period.to >= call.waitEndedAt) continue;
        const isBlocked = call.keys.some((key) => {
          const others = rivals(records, call, key, period);
          const isBusy = others.some((other) => mayHold(other, period) || other.waitEndedAt <= period.to);
          return isBusy && exceedLimit([call, ...others]);
        });
        if (!isBlocked) yield `nothing blocked ${call.name} from ${from} to ${period.to}`;
      }
    }
  },

  *'a healthy store is not reported as unavailable'(records) {
    for (const { name, outcome, options, keys } of records.calls) {
      const hadTime = options.wait === 0 || options.wait > keys.length * transferTime(records);
      if (outcome === LockErrorCode.Unavailable && hadTime) yield `${name} ended with ${outcome}`;
    }
  },

  *'a lock is not lost without a reason'(records) {
    for (const { call, startedAt, extendedUntil, lostAt } of records.holders) {
      const { renew, ttl, maxHold } = call.options;
      const grantedAt = (call.keys.length > 1 ? call.calledAt : startedAt) - transferTime(records);
      const end = Math.min(
        startedAt + maxHold,
        renew ? Infinity : Math.max(leaseDeadline(grantedAt, ttl), extendedUntil),
      );
      if (lostAt < end && !mayReenter(call)) yield `${call.name} lost its lock at ${lostAt}`;
    }
  },

  *'a key stays taken for minHold'({ holders }) {
    for (const [earlier, later] of pairs(holders)) {
      const { call, startedAt, lostAt, validUntil, releasedAt } = earlier;
      // A reentrant call can lose the lock after its ancestor has ended.
      const reentries = holders.filter(
        (other) => other.call.options.reentrant && other.call.ancestors.includes(earlier),
      );
      if (reentries.some((reentry) => reentry.lostAt !== Infinity)) continue;
      if (lostAt !== Infinity || validUntil <= releasedAt || mayReenter(call) || mayReenter(later.call)) continue;
      const conflicts = shareKey(call, later.call) && exceedLimit([call, later.call]);
      if (conflicts && later.startedAt < startedAt + call.options.minHold) {
        yield `${later.call.name} started ${later.startedAt - startedAt} ms after ${call.name}`;
      }
    }
  },

  *'processes get a key in the order of arrival'(records) {
    if (records.world.environment.store === 'polling') return;
    const margin = transferTime(records);
    for (const [earlier, later] of pairs(records.calls.filter(queuesOnArrival))) {
      if (!later.holder || handOffsOf(later.holder) > 0 || !shareKey(earlier, later)) continue;
      if (later.calledAt <= earlier.calledAt + margin || later.waitEndedAt >= earlier.waitEndedAt - margin) continue;
      if (mayInheritPlace(records, later)) continue;
      // A caller behind others of its process has not necessarily reached the store.
      const arrival = { from: earlier.calledAt - margin, to: earlier.calledAt };
      if (!records.calls.some((other) => areLocalRivals(other, earlier) && overlap(demandOf(other), arrival))) {
        yield `${later.name} passed ${earlier.name}`;
      }
    }
  },

  *'a refused or finished call leaves nothing behind'(records) {
    for (const { key, owner, process, expiresAt } of records.world.server.grants) {
      const end = { from: expiresAt - transferTime(records), to: expiresAt };
      const wasNeeded = records.calls.some(
        (call) => call.process.host.name === process && call.keys.includes(key) && overlap(demandOf(call), end),
      );
      if (!wasNeeded) yield `${owner} kept ${key} until ${expiresAt}`;
    }
  },
};

const wasContended = (call: Call): boolean => call.outcome === LockErrorCode.Contended;

const overlap = (one: Period, other: Period): boolean => one.from <= other.to && other.from <= one.to;

const handOffsOf = ({ token }: Holder): number => Number(token % (1n << HAND_OFF_BITS));

const areLocalRivals = (one: Call, other: Call): boolean =>
  one !== other && one.process === other.process && shareKey(one, other);

/**
 * Returns the time in which a key changes hands: round trips for a request in flight, the release, the acquire and a
 * new ttl.
 */
function transferTime({ world }: Records): number {
  return 4 * 2 * world.environment.latency + TIMER_TOLERANCE_MS;
}

/** Returns the time by which a call may exceed its wait, for a key that it requests at the very end. */
function extraTime({ keys, options }: Call): number {
  return keys.length > 1 ? Math.min(options.wait / 10, 250) : 0;
}

/** Whether a call may have left its request to another caller, at or after `time`. */
function mayLeaveRequest({ holder, keys, waitEndedAt }: Call, time: number): boolean {
  // A call with several keys gives up the later ones when an earlier key is blocked.
  return (holder === undefined || keys.length > 1) && waitEndedAt >= time;
}

/**
 * Returns the time limit of a call with `wait: 0`: one request per key, after those that local callers ahead of it have
 * left in flight.
 */
function singleAttemptTime({ calls, world }: Records, call: Call): number {
  const { timeout } = world.environment;
  const gaveUp = calls.filter((other) => {
    if (!areLocalRivals(other, call) || other.waitEndedAt < call.calledAt - timeout) return false;
    // A call with several keys withdraws a request when an earlier key is blocked, and goes on waiting.
    if (other.keys.length > 1) return other.calledAt < call.waitEndedAt;
    return other.holder === undefined && other.waitEndedAt < call.waitEndedAt;
  });
  // Behind requests for all remaining permits, its own is sent only if a local holder ends before their replies.
  const isBehindRequests = calls.some(
    (other) =>
      areLocalRivals(other, call) &&
      !isExclusive(other) &&
      other.calledAt <= call.calledAt &&
      other.waitEndedAt > call.calledAt,
  );
  return (call.keys.length + gaveUp.length + (isBehindRequests ? 1 : 0)) * timeout;
}

/** Returns the period in which a call waits for or keeps its keys. */
function demandOf({ calledAt, waitEndedAt, holder, options }: Call): Period {
  return { from: calledAt, to: holder ? Math.max(holder.releasedAt, holder.startedAt + options.minHold) : waitEndedAt };
}

/** A process keeps its position in the store's queue when a waiter gives up, and another of its mode is behind it. */
function mayInheritPlace({ calls }: Records, call: Call): boolean {
  const wait = { from: call.calledAt, to: call.waitEndedAt };
  const gaveUp = calls.filter(
    (other) => areLocalRivals(other, call) && other.options.limit === call.options.limit && !other.holder,
  );
  return gaveUp.some((other) => overlap(demandOf(other), wait));
}

function mayHold(call: Call, period: Period): boolean {
  // A call for several keys holds some of them while it waits.
  const from = call.keys.length > 1 ? call.calledAt : (call.holder?.startedAt ?? Infinity);
  return overlap({ from, to: demandOf(call).to }, period);
}

function rivals({ calls }: Records, call: Call, key: string, period: Period): Call[] {
  const active = calls.filter(
    (other) => other !== call && other.keys.includes(key) && overlap(demandOf(other), period),
  );
  // A reentrant call keeps the key in the mode of its ancestor, even after the ancestor has ended.
  const entered = active.flatMap((other) => (other.options.reentrant ? ancestorsWith(other, key) : []));
  return [...new Set([...active, ...entered.map((ancestor) => ancestor.call)])];
}

function hasEvidenceOfContention({ calls, world }: Records, call: Call): boolean {
  const { keys, options, process, calledAt, waitEndedAt: to } = call;
  // An outage comes to light at the latest when the next poll times out.
  let from = to - MAX_POLL_INTERVAL_MS - keys.length * world.environment.timeout;
  // If the wait ends before the first reply for a further key, the evidence is that of an earlier key.
  if (keys.length > 1) from -= (to - calledAt) / 2;
  if (process.host.wasPaused(from, to)) return true;

  const reports = process.store.reports.filter(({ key, at }) => keys.includes(key) && at <= to);
  // Exclusive callers share one acquisition. Once that has failed, evidence from before the call no longer counts.
  const failures = reports.filter(({ kind, exclusive }) => kind === 'unreachable' && exclusive);
  if (keys.length === 1 && isExclusive(call) && failures.some(({ at }) => calledAt < at && at < to)) {
    from = Math.max(from, calledAt);
  }
  const neighbours = calls.filter((other) => areLocalRivals(other, call));
  return (
    reports.some(({ kind, at }) => kind === 'contended' && at >= from) ||
    (options.wait === 0 ? mayBeFull(call, neighbours) : neighbours.some((other) => mayHold(other, { from, to }))) ||
    neighbours.filter((other) => overlap(demandOf(other), { from: to, to })).length > options.maxWaiters
  );
}

/**
 * Whether a single attempt has a reason to count the permits of its process as taken. Requests without a reply count
 * only if the store has granted another one meanwhile.
 */
function mayBeFull(call: Call, neighbours: readonly Call[]): boolean {
  const wait = { from: call.calledAt, to: call.waitEndedAt };
  const holders = neighbours.filter((other) => mayHold(other, wait));
  if (holders.some(({ waitEndedAt }) => waitEndedAt >= wait.from)) return true;
  // A reentrant holder keeps the key in the mode of its ancestor.
  if (holders.some((holder) => mayReenter(holder))) return true;
  // It does not overtake a waiter for whom there is no room either.
  const waiters = neighbours.filter((other) => overlap(demandOf(other), wait) && !holders.includes(other));
  return [call, ...waiters].some((waiter) => exceedLimit([waiter, ...holders]));
}

import { LockErrorCode } from '../../../../lib/index.js';
import type { Process } from '../../model/process.js';
import type { Invariant } from '../workload.js';
import { mayReenter, queuesOnArrival, type Call, type Records } from './records.js';

/** The interval at which a shutdown notices new activities, and those whose time is up. */
const POLL_INTERVAL_MS = 20;

/** The invariants of a shutdown, which hold under any fault. */
export const SHUTDOWN_INVARIANTS: Record<string, Invariant<Records>> = {
  *'a shutdown refuses a call only after its timeout, or after the process was idle'(records) {
    for (const call of records.calls.filter(({ outcome }) => outcome === LockErrorCode.Shutdown)) {
      const { name, process, calledAt, waitEndedAt } = call;
      const deadline = Math.min(timeoutOf(process, calledAt), closingDeadline(process));
      if (waitEndedAt < deadline && calledAt < firstIdleTime(records, process)) {
        yield `${name} was refused at ${waitEndedAt}, before ${deadline}`;
      }
    }
  },

  *'a shutdown interrupts a holder only after its timeout'({ holders }) {
    for (const { call, startedAt, interruptedAt } of holders) {
      // The time of a hold counts from its grant, which can precede the callback.
      const since = mayReenter(call) ? 0 : call.keys.length > 1 ? call.calledAt : startedAt;
      if (interruptedAt < timeoutOf(call.process, since)) yield `${call.name} was interrupted at ${interruptedAt}`;
    }
  },

  *'a shutdown ends each wait after its timeout'({ calls }) {
    for (const call of calls) {
      const { name, process, calledAt, waitEndedAt } = call;
      // A call for several keys has the timeout for each of them.
      const own = queuesOnArrival(call) ? timeoutOf(process, calledAt) + 2 * POLL_INTERVAL_MS : Infinity;
      const deadline = Math.min(own, Math.max(calledAt, closingDeadline(process) + POLL_INTERVAL_MS));
      if (waitEndedAt > deadline) yield `${name} waited until ${waitEndedAt}, after ${deadline}`;
    }
  },

  *'a shutdown aborts the signal of each holder after its timeout'({ holders }) {
    for (const { call, startedAt, lostAt, interruptedAt, releasedAt } of holders) {
      const deadline = timeoutOf(call.process, startedAt) + 2 * POLL_INTERVAL_MS;
      if (Math.min(lostAt, interruptedAt, releasedAt) > deadline) yield `${call.name} still ran at ${deadline}`;
    }
  },

  *'a shutdown waits for the calls that are running at its start before it destroys the providers'({ holders }) {
    for (const { call, startedAt } of holders) {
      const { shutdownAt, destroyedAt } = call.process;
      if (call.isManual || startedAt >= shutdownAt) continue;
      if (destroyedAt < busyUntil(call)) yield `${call.name} was left at ${destroyedAt}`;
    }
  },

  *'a shutdown waits for the calls that were queued or running at its start'({ calls }) {
    for (const call of calls) {
      const { shutdownAt, closingAt } = call.process;
      if (call.calledAt < shutdownAt && closingAt < busyUntil(call)) yield `${call.name} was left at ${closingAt}`;
    }
  },

  *'running work delays each step of a shutdown by at most the timeout'({ world }) {
    for (const { host, shutdownAt, shutdownTimeout, destroyedAt, closingAt } of world.processes) {
      const limit = shutdownTimeout + POLL_INTERVAL_MS;
      if (destroyedAt > shutdownAt + limit) yield `${host.name} was destroyed at ${destroyedAt}`;
      if (closingAt > destroyedAt + limit) yield `${host.name} closed at ${closingAt}`;
    }
  },

  *'a closed process holds no lock'({ holders }) {
    for (const { call, validUntil, releasedAt } of holders) {
      const deadline = closingDeadline(call.process) + POLL_INTERVAL_MS;
      if (Math.min(validUntil, releasedAt) > deadline) yield `${call.name} still held its lock at ${deadline}`;
    }
  },
};

/** Returns when the time of a wait or a hold that began at `since` is up. */
const timeoutOf = ({ shutdownAt, shutdownTimeout }: Process, since: number): number =>
  Math.max(since, shutdownAt) + shutdownTimeout;

/** Returns when a process closes even if it is still busy. Its waits together take at most twice the timeout. */
function closingDeadline({ shutdownAt, destroyedAt, closingAt, shutdownTimeout: timeout }: Process): number {
  if (closingAt === Infinity) return Infinity;
  const waited = Math.min(destroyedAt - shutdownAt, timeout) + Math.min(closingAt - destroyedAt, timeout);
  return closingAt + Math.min(timeout, 2 * timeout - waited);
}

/** Returns the first time from `closingAt` at which a process has no wait and no hold with time left. */
function firstIdleTime({ calls }: Records, process: Process): number {
  let time = process.closingAt;
  for (const call of calls) {
    if (call.process === process && call.calledAt < time) time = Math.max(time, busyUntil(call));
  }
  return time;
}

function busyUntil({ process, calledAt, waitEndedAt, holder }: Call): number {
  const end = holder
    ? Math.min(holder.releasedAt, holder.lostAt, holder.interruptedAt, holder.validUntil)
    : waitEndedAt;
  return Math.min(end, timeoutOf(process, calledAt));
}

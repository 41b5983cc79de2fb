import { channel } from 'node:diagnostics_channel';
import { inspect } from 'node:util';
import { Logger } from '@nestjs/common';
import type { StoreGuarantees } from '../core/contract/index.js';
import { describeStore } from '../core/engine/backend/named-store.js';
import type { EventHub } from '../core/engine/reporting/event-hub.js';
import type { LockEventHub } from '../core/engine/reporting/lock-events.js';
import { detailOf } from '../core/errors/index.js';
import type { Log } from '../core/escaping-logger.js';
import { section } from '../utils/pages.js';
import { throttledLog } from '../utils/throttled-log.js';

const MAY_BE_KEPT = 'In a transaction, a lock lasts until the commit, unless it has ignoreTransaction: true.';
const IGNORE_TRANSACTION =
  'Keep transactions short, and lock their keys in one order. If the lock protects nothing that they read or write, set ignoreTransaction: true on it.';

/** Logs lost locks as errors, outages as warnings, and contention at debug level. */
export function logLockEvents(events: LockEventHub, logger: Log): void {
  const warn = throttledLog((line) => logger.warn(line));
  const fail = throttledLog((line) => logger.error(line));

  const unavailableStores = new Set<string>();
  let stopListening: (() => void) | undefined;
  const outage = (kind: string, { store, cause }: { store: string; cause: unknown }, what: string): void =>
    warn(`${kind} of ${store}`, () => {
      unavailableStores.add(store);
      // Subscribed only during an outage, because an event without listeners is not even created.
      stopListening ??= events.on('acquired', (event) => {
        if (!event.handedOff) logRecovery(event);
      });
      return `${what}: ${describeCause(cause)}`;
    });
  const logRecovery = ({ store }: { readonly store: string }): void => {
    if (unavailableStores.delete(store)) logger.log(`The store "${store}" is available again.`);
    if (unavailableStores.size > 0) return;
    stopListening?.();
    stopListening = undefined;
  };

  events.on('storeOpened', ({ store, backend, description, guarantees }) => {
    const what = describeStore({ name: backend, description });
    logger.log(`The store "${store}" is open: ${what}. ${describeReach(guarantees)}`);
  });
  events.on('renewed', logRecovery);
  events.on('leaked', ({ key, template, held }) => {
    const what = template === undefined ? `"${key}"` : `the template "${template}"`;
    const line = () =>
      `A lock on ${what} was garbage-collected without release(), and expires with its current lease ` +
      `(it was acquired ${Math.round(held / 1_000)} s ago). Call release() in a finally block, or declare the lock with "await using". ` +
      'To hold it for longer, keep a reference to it.';
    fail(`a dropped lock of ${template ?? 'no template'}`, line);
  });
  events.on('nestedWait', ({ key, template, waited }) => {
    const line = () =>
      `A call has waited ${Math.round(waited)} ms for "${key}", which its own call chain holds. If the holder awaits this call, ` +
      'both are blocked until the wait times out. If it awaits such calls one at a time, set `reentrant: true` on the inner call.';
    warn(`a nested wait of ${template ?? 'no template'}`, line);
  });
  events.on('lost', ({ error, held }) => {
    const why = error.cause === undefined ? '' : `: ${describeCause(error.cause)}`;
    logger.error(`${error.message}${why} (after ${Math.round(held)} ms)`);
  });
  events.on('renewalFailed', (event) => {
    const left = `the lock expires in ${Math.round(event.remaining)} ms`;
    outage('renewal', event, `The store "${event.store}" did not confirm the renewal of "${event.key}"; ${left}`);
  });
  events.on('releaseFailed', (event) => {
    const what = `The store "${event.store}" did not confirm the release of "${event.key}", which will be retried`;
    outage('release', event, what);
  });
  events.on('unavailable', (event) => {
    outage('acquisition', event, `"${event.key}" was not locked: the store "${event.store}" is unavailable`);
  });
  events.on('contended', ({ key, template, waited, holder = 'another owner', transaction }) => {
    const refused = `"${key}" was not locked within ${Math.round(waited)} ms`;
    const reason = {
      holder: `a transaction of ${holder} keeps it until its commit. ${IGNORE_TRANSACTION}`,
      caller: `${holder} holds it, and keeps it until the commit if it is in a transaction, as this call is. ${IGNORE_TRANSACTION}`,
    };
    if (transaction === undefined) logger.debug(`${refused}: ${holder} holds it. ${MAY_BE_KEPT}`);
    else warn(`a kept lock of ${template ?? 'no template'}`, () => `${refused}: ${reason[transaction]}`);
  });
  const skippedAtShutdown = new Set<string>();
  events.on('jobSkipped', ({ key, template, reason, scheduledAt, holder = 'another instance' }) => {
    const explanation = {
      claimed: `${holder} has claimed this tick`,
      shutdown: 'the application is shutting down. Its ticks run only if another instance is up',
      overlap: `a run is still in progress on ${holder}. If runs can hang, see ${section('Preventing overlap', 'guides/jobs.md')}`,
      coalesced: `a later tick runs in place of those since ${timeOf(scheduledAt)}`,
      paused: 'it is paused, and runs again after resumeJob() or the command resume',
      stopped: 'its timer was stopped while the tick waited',
      late: 'this instance reached the tick more than maxDelay after its scheduled time',
      expired: `its ticks that are older than catchUp will not run, starting with that of ${timeOf(scheduledAt)}`,
    }[reason];
    const line = `Skipped the job "${key}": ${explanation}.`;
    const job = template ?? key;
    if (reason === 'claimed' || reason === 'coalesced') {
      logger.debug(line);
    } else if (reason === 'shutdown') {
      logger[skippedAtShutdown.has(job) ? 'debug' : 'warn'](line);
      skippedAtShutdown.add(job);
    } else {
      warn(`${reason} of ${template ?? 'no template'}`, () => line);
    }
  });
  events.on('jobDelayed', ({ key, template, scheduledAt, behind, holder }) => {
    const line = () =>
      `The tick of ${timeOf(scheduledAt)} of the job "${key}" waits for that of ${timeOf(behind)}, which ${holder} has not finished.`;
    warn(`a delay of ${template ?? 'no template'}`, line);
  });
  events.on('jobFailed', ({ key, scheduledAt, attempt, error, willRetry }) => {
    // The caller of any other run receives its error.
    if (attempt === undefined) return;
    const what = `Attempt ${attempt} of the job "${key}" for ${timeOf(scheduledAt)} failed`;
    if (willRetry) logger.warn(`${what}, and will be retried: ${describeCause(error)}`);
    else logger.error(`${what}, and no retry is left: ${describeCause(error)}`, (error as Error | null)?.stack);
  });
  events.on('storeWarning', ({ store, warning }) => logger.warn(`The store "${store}": ${warning}`));
  logListenerErrors(events, logger, 'lock');
}

/** Logs the errors of listeners, the tracer and a job's background work, which no caller receives. */
export function logListenerErrors<Events>(events: EventHub<Events>, logger: Log, kind: 'lock' | 'idempotency'): void {
  const fail = throttledLog((line) => logger.error(line));
  events.onError = (error, event) => {
    const what = event === 'tracer' ? 'Lock telemetry' : `A listener of the ${kind} event "${event}"`;
    fail(what, () => (event === 'job' ? '' : `${what} failed: `) + describeCause(error));
  };
}

/**
 * Logs at the error level, the only one that Nest's testing module prints. It flushes each line, which `bufferLogs`
 * would hold back until the start-up has ended.
 */
export function startupLog(logger: Log): (line: string) => void {
  return (line) => {
    logger.error(line);
    Logger.flush();
  };
}

function describeReach({ reach, survivesFailover }: StoreGuarantees): string {
  if (reach === 'host') return 'Its locks are shared by the processes of this host only.';
  if (reach !== 'network') return `Its locks are visible to this ${reach} only.`;
  return survivesFailover
    ? 'Its locks survive a failover of the servers.'
    : 'Its locks may be lost in a failover of the servers.';
}

function timeOf(tick = 0): string {
  return new Date(tick).toISOString();
}

function describeCause(cause: unknown): string {
  if (cause === undefined) return 'no response in time';
  return cause instanceof Error ? detailOf(cause) : inspect(cause);
}

/** Publishes every event on a diagnostics channel, such as `nestjs-distributed-lock:leadership-acquired`. */
export function publishEvents<Events>({ names, channels }: EventHub<Events>, prefix: string): void {
  for (const name of names)
    channels.set(name, channel(`${prefix}:${name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`));
}

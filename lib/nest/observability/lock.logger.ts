import { Logger } from '@nestjs/common';
import { inspect } from 'node:util';
import type { StoreGuarantees } from '../../core/contract/index.js';
import type { LockEventHub } from '../../core/engine/lock.events.js';

/** ms between two lines of one kind: an outage fails every call and every renewal. */
const EVERY = 10_000;

/** Writes to Nest's logger: losses as errors, outages as warnings, contention for debugging. */
export function logLockEvents(
  events: LockEventHub,
  logger = new Logger('LockModule'),
  now = () => performance.now(),
): void {
  const warn = throttledLog(EVERY, now, (line) => logger.warn(line));
  const fail = throttledLog(EVERY, now, (line) => logger.error(line));

  // Stores whose outage was logged: its end is logged too.
  const away = new Set<string>();
  let stopListening: (() => void) | undefined;
  const outage = (kind: string, { store, cause }: { store: string; cause: unknown }, what: string): void =>
    warn(`${kind} of ${store}`, () => {
      away.add(store);
      // Only during an outage: without a listener, a lock makes no event.
      stopListening ??= events.on('acquired', (event) => {
        if (!event.handedOff) back(event);
      });
      return `${what}: ${text(cause)}`;
    });
  const back = ({ store }: { readonly store: string }): void => {
    if (away.delete(store)) logger.log(`The store "${store}" answers again.`);
    if (away.size > 0) return;
    stopListening?.();
    stopListening = undefined;
  };

  events.on('storeOpened', ({ store, backend, description, guarantees }) => {
    const what = description === undefined ? backend : `${backend}, ${description}`;
    logger.log(`The store "${store}" is open: ${what}. ${reachOf(guarantees)}`);
  });
  events.on('renewed', back);
  events.on('leaked', ({ key, template, held }) => {
    const what = template === undefined ? `"${key}"` : `the template "${template}"`;
    const line = () =>
      `A lock of ${what} was dropped without release(), and stays taken until its lease or the application ends ` +
      `(it was taken ${Math.round(held / 1_000)} s ago). Call release() in a finally block, take it by "await using", or let maxHold end it.`;
    fail(`a dropped lock of ${template ?? 'no template'}`, line);
  });
  events.on('nestedWait', ({ key, template, waited }) => {
    const line = () =>
      `A call has waited ${Math.round(waited)} ms for "${key}", which its own call chain holds. If the holder awaits this call, ` +
      'both are blocked until its wait ends. Set `reentrant: true` on the inner call, or lock only once.';
    warn(`a nested wait of ${template ?? 'no template'}`, line);
  });
  events.on('lost', ({ error, held }) => {
    const why = error.cause === undefined ? '' : `: ${text(error.cause)}`;
    logger.error(`${error.message}${why} (after ${Math.round(held)} ms)`);
  });
  events.on('renewalFailed', (event) => {
    const left = `its lock ends in ${Math.round(event.remaining)} ms`;
    outage('renewal', event, `No answer from the store "${event.store}" to the renewal of "${event.key}"; ${left}`);
  });
  events.on('releaseFailed', (event) => {
    const what = `No answer from the store "${event.store}" to the release of "${event.key}", which is tried again`;
    outage('release', event, what);
  });
  events.on('unavailable', (event) => {
    outage('acquisition', event, `"${event.key}" was not locked: the store "${event.store}" is unavailable`);
  });
  events.on('contended', ({ key, waited, holder }) => {
    logger.debug(`"${key}" was not locked within ${Math.round(waited)} ms: ${holder ?? 'another owner'} holds it`);
  });
  events.on('jobSkipped', ({ key, template, reason, holder = 'another instance' }) => {
    const explanation = {
      claimed: `${holder} has claimed this tick`,
      shutdown: 'the application is shutting down',
      overlap: `a run is still in progress on ${holder}. If runs can hang, set maxHold`,
      late: 'this instance reached the tick more than maxDelay after its scheduled time',
    }[reason];
    const line = `Skipped the job "${key}": ${explanation}.`;
    if (reason === 'claimed' || reason === 'shutdown') logger.debug(line);
    else warn(`${reason} of ${template ?? 'no template'}`, () => line);
  });
  events.on('storeWarning', ({ store, warning }) => logger.warn(`The store "${store}": ${warning}`));
  events.onError = (error, event) => {
    const what = event === 'tracer' ? 'The telemetry of locks' : `A listener of the lock event "${event}"`;
    fail(what, () => `${what} failed: ${text(error)}`);
  };
}

function reachOf({ reach, survivesFailover }: StoreGuarantees): string {
  if (reach === 'host') return 'Its locks are shared by the processes of this host only.';
  if (reach !== 'network') return `Its locks are known to this ${reach} only.`;
  return survivesFailover
    ? 'Its locks survive a failover of the servers.'
    : 'A failover of the servers may forget locks.';
}

function text(cause: unknown): string {
  if (cause === undefined) return 'no answer in time';
  return cause instanceof Error ? cause.message : inspect(cause);
}

/** Writes one line of a kind in `every` ms; the next one says how many were left out. Kinds must be few: each is remembered. */
function throttledLog(
  every: number,
  now: () => number,
  write: (line: string) => void,
): (kind: string, line: () => string) => void {
  const past = new Map<string, { readonly since: number; left: number }>();
  return (kind, line) => {
    const last = past.get(kind);
    if (last !== undefined && now() - last.since < every) {
      last.left += 1;
      return;
    }
    past.set(kind, { since: now(), left: 0 });
    const left = last?.left ?? 0;
    write(left === 0 ? line() : `${line()} (${left} more of this kind since the last such line)`);
  };
}

import type { Clock } from '../../core/contract/index.js';
import type { Activity } from '../../core/engine/calls/grace-period.js';
import { startingTransactions, TransactionScope } from '../../core/engine/transactions/transaction.js';
import { LockShutdownError } from '../../core/errors/index.js';
import { optionError } from '../../core/options/index.js';
import { EVENT_WAIT_MS } from '../../core/runtime/lock-runtime.js';
import { AsyncContext } from '../../utils/async-context.js';
import { onAbort } from '../../utils/cancellation.js';

/** Runs an event listener outside a transaction that has ended, but is still in its library's async context. */
export type LeaveTransaction = (call: () => Promise<unknown>) => unknown;

/** The event whose listener has called the running code. */
interface CurrentEvent {
  /** Whether its sender may be awaiting the listener, as with `emitAsync()`. */
  readonly isAwaitable: boolean;
  /** Resolves when all transactions have ended in which this event, or one that caused it, was sent. */
  readonly sendersEnded: Promise<void> | undefined;
  /** How to leave the senders' transactions, by the instance of their library. */
  readonly waysToLeave: ReadonlyMap<object, LeaveTransaction>;
}

/** How long a call in its own transaction waits for the sender. It then starts, but cannot get the sender's keys. */
const WAIT_IN_TRANSACTION_MS = 5_000;

const SENDER_HANGS =
  'it handles an event, and the transaction that has sent it is still open after 5 minutes. If the sender waits for this call, send the event with emitAsync()';

const NO_SENDER = { sendersEnded: undefined, waysToLeave: new Map() };
const events = new AsyncContext<CurrentEvent>();
/** How to leave the running code's own transactions. */
const ownWaysToLeave = new AsyncContext<CurrentEvent['waysToLeave']>('call');

export const currentEvent = (): CurrentEvent | undefined => events.get();

/** Runs listeners that the sender cannot await, outside its transaction and its locks. */
export function runDetached<T>(listeners: () => T): T {
  const { sendersEnded, waysToLeave } = events.get() ?? NO_SENDER;
  const ends = startingTransactions().map(({ ended }) => ended);
  const event = {
    isAwaitable: false,
    sendersEnded: ends.length === 0 ? sendersEnded : Promise.all([sendersEnded, ...ends]).then(() => undefined),
    waysToLeave: new Map([...waysToLeave, ...(ownWaysToLeave.get() ?? [])]),
  };
  return events.runAsOwnCall(event, listeners);
}

/** Runs listeners as part of the sender's call. */
export function runAttached<T>(isAwaitable: boolean, listeners: () => T): T {
  return events.run({ ...(events.get() ?? NO_SENDER), isAwaitable }, listeners);
}

/** Runs code that begins a transaction of `library`, which replaces any that a listener has inherited. */
export function runInOwnTransaction<T>(library: object, leave: LeaveTransaction, begin: () => T): T {
  const run = (): T => ownWaysToLeave.run(new Map(ownWaysToLeave.get()).set(library, leave), begin);
  return leavingWith(library, (call) => call(), run);
}

/** Changes how a listener leaves an inherited transaction of `library`, if there is one, while `run` runs. */
export function leavingWith<T>(library: object, leave: LeaveTransaction, run: () => T): T {
  const event = events.get();
  if (!event?.waysToLeave.has(library) || ownWaysToLeave.get()?.has(library)) return run();
  return events.run({ ...event, waysToLeave: new Map(event.waysToLeave).set(library, leave) }, run);
}

interface DeferredCall {
  readonly callSite: string;
  readonly signal: AbortSignal | undefined;
  readonly clock: Clock;
  /** What the shutdown waits for. */
  readonly activities: Set<Activity>;
}

/** Whether the running code handles an event that was sent in a transaction. */
export const hasSender = (): boolean => events.get()?.sendersEnded !== undefined;

export async function afterSenders<T>(deferred: DeferredCall, start: () => Promise<T>): Promise<T> {
  const { callSite, signal, clock, activities } = deferred;
  const event = events.get() as CurrentEvent;
  signal?.throwIfAborted();
  const { promise: cutShort, resolve: goOn, reject: giveUp } = Promise.withResolvers<undefined>();
  const interrupt = (): void => giveUp(new LockShutdownError());
  const activity = { call: {}, description: `an event for ${callSite}`, isWaiting: true, interrupt };
  // Either wait can be a deadlock: a sender may need the rows or the connection of its listener's own transaction.
  const timer = TransactionScope.current()
    ? clock.after(WAIT_IN_TRANSACTION_MS, () => goOn(undefined))
    : clock.after(EVENT_WAIT_MS, () => giveUp(optionError(callSite, SENDER_HANGS)));
  const stopListening = signal && onAbort(signal, () => giveUp(signal.reason));
  activities.add(activity);
  try {
    await Promise.race([event.sendersEnded, cutShort]).finally(() => {
      activity.isWaiting = false;
      timer.cancel();
      stopListening?.();
    });
    const call = event.waysToLeave
      .values()
      .reduce<() => Promise<T>>((inner, leave) => () => leave(inner) as Promise<T>, start);
    return await events.run({ ...event, ...NO_SENDER }, call);
  } finally {
    activities.delete(activity);
  }
}

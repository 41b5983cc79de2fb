import type { LockEventListener, LockEventName } from './lock.events.js';

/** The `telemetry` option of the module, made by `openTelemetry()`. */
export interface LockTelemetry {
  /** Called once, before the stores are opened. What it throws fails the start; what its listeners and its tracer throw is logged. */
  attach(source: LockTelemetrySource): void | Promise<void>;
}

export interface LockTelemetrySource {
  readonly stores: readonly StoreName[];
  /** @returns a function that ends the subscription */
  on<E extends LockEventName>(event: E, listener: LockEventListener<E>): () => void;
  /** Follows every call from now on. */
  trace(tracer: LockTracer): void;
}

/** A store of the module. */
export interface StoreName {
  /** Its name in the module: `default`. */
  readonly name: string;
  /** What it is: `redis`, `postgres`. */
  readonly backend: string;
}

/** What a trace may show of a lock. Not its key: keys are private and too many. */
export interface TracedLock {
  /** The name the store has in the module. */
  readonly store: string;
  /** What the key was made from: `order:<orderId>`. */
  readonly template: string | undefined;
}

/**
 * Follows single calls from their wait to their release, which events cannot: {@link wait} and {@link HoldTrace.run} are called in the
 * caller's own async context.
 */
export interface LockTracer {
  /** A call queues for a key. Exactly one of the trace's methods is called, once, when its wait is over. */
  wait(lock: TracedLock): WaitTrace;
}

export interface WaitTrace {
  /** @param handedOff whether the lease was passed on within the process */
  granted(handedOff: boolean): HoldTrace;
  /** @param reason the error that the call fails with; it may name the key */
  refused(reason: unknown): void;
}

export interface HoldTrace {
  /** Runs the body of the lock, if there is one. Must call it, and return its result. */
  run<T>(body: () => T): T;
  /** @param reason in plain words, without the key */
  lost(reason: string): void;
  /** Called once, as the last: at a loss, or when the store has answered the release. */
  ended(): void;
}

type Attempt = <T>(action: () => T) => T | undefined;

/** A tracer that never breaks a lock: whatever the given one throws is handed to `onError`. */
export function guardedTracer(tracer: LockTracer, onError: (error: unknown) => void): LockTracer {
  const attempt: Attempt = (action) => {
    try {
      return action();
    } catch (error) {
      onError(error);
      return undefined;
    }
  };
  const guardHold = (trace: HoldTrace | undefined): HoldTrace => ({
    run: (body) => runOnce(trace, body, attempt),
    lost: (reason) => attempt(() => trace?.lost(reason)),
    ended: () => attempt(() => trace?.ended()),
  });
  const guardWait = (trace: WaitTrace | undefined): WaitTrace => ({
    granted: (handedOff) => guardHold(attempt(() => trace?.granted(handedOff))),
    refused: (reason) => attempt(() => trace?.refused(reason)),
  });
  return { wait: (lock) => guardWait(attempt(() => tracer.wait(lock))) };
}

/** The body runs exactly once, and its own result or error comes out. */
function runOnce<T>(trace: HoldTrace | undefined, body: () => T, attempt: Attempt): T {
  const outcomes: (() => T)[] = [];
  const run = () => {
    if (outcomes.length === 0) outcomes.push(outcomeOf(body));
  };
  attempt(() => trace?.run(run));
  run();
  return (outcomes[0] as () => T)();
}

function outcomeOf<T>(body: () => T): () => T {
  try {
    const value = body();
    return () => value;
  } catch (error) {
    return () => {
      throw error;
    };
  }
}

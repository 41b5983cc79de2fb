import type { EventHub } from './event-hub.js';
import type { IdempotencyEvents } from './idempotency-events.js';
import type { LockEventListener, LockEventName } from './lock-events.js';

/** The `telemetry` option of `LockModule` and `IdempotencyModule`. Create it with `openTelemetry()`. */
export interface LockTelemetry {
  /** The name of the integration. It keeps the published type from matching any object. */
  readonly integration: 'opentelemetry';
  /**
   * Subscribes to the module's locks. Called once, before the stores are opened. An error from this method fails the
   * start-up; errors from its listeners and its tracer are only logged.
   *
   * @internal
   */
  attach(source: LockTelemetrySource): void | Promise<void>;
  /**
   * Like {@link attach}, for idempotent calls.
   *
   * @internal
   */
  attachIdempotency(source: IdempotencyTelemetrySource): void | Promise<void>;
}

export interface IdempotencyTelemetrySource {
  readonly stores: readonly StoreName[];
  readonly events: EventHub<IdempotencyEvents>;
}

/** The events and tracing hooks that a {@link LockTelemetry} can use. */
export interface LockTelemetrySource {
  readonly stores: readonly StoreName[];
  /** Subscribes to a lock event, and returns a function that unsubscribes. */
  on<E extends LockEventName>(event: E, listener: LockEventListener<E>): () => void;
  /** Installs a tracer for all subsequent calls. */
  trace(tracer: LockTracer): void;
}

/** The identity of one of the module's stores. */
export interface StoreName {
  /** The name of the store in the module, such as `default`. */
  readonly name: string;
  /** The kind of store, such as `redis` or `postgres`. */
  readonly backend: string;
}

/**
 * The attributes of a lock that a trace may record. The key is omitted, because it may be sensitive and has unbounded
 * cardinality.
 */
export interface TracedLock {
  /** The name of the store in the module. */
  readonly store: string;
  /** The template that the key was built from, such as `order:<orderId>`. */
  readonly template: string | undefined;
}

/**
 * Traces individual calls from the start of the wait to the release. {@link wait} and {@link HoldTrace.run} are called
 * in the caller's async context, so spans can have the right parent.
 */
export interface LockTracer {
  /**
   * Called when a call starts to wait for a key. When the wait ends, exactly one method of the returned trace is
   * called, once.
   */
  wait(lock: TracedLock): WaitTrace;
}

/** The trace of one call's wait for a key. */
export interface WaitTrace {
  /**
   * Called when the lock is acquired.
   *
   * @param handedOff whether it was passed on by another holder in this process
   */
  granted(handedOff: boolean): HoldTrace;
  /**
   * Called when the wait fails, or is withdrawn because its call must first wait for an earlier key.
   *
   * @param reason the error that the call fails with. Its message may contain the key.
   */
  refused(reason: unknown): void;
}

/** The trace of one lock, from acquisition to release or loss. */
export interface HoldTrace {
  /** Wraps the callback that runs under the lock, if there is one. Must call `body` and return its result. */
  run<T>(body: () => T): T;
  /**
   * Called when the lock is lost.
   *
   * @param reason a description that does not contain the key
   */
  lost(reason: string): void;
  /** Called once, after all other methods: when the lock is lost, or when the store has replied to the release. */
  ended(): void;
}

type Guard = <T>(action: () => T) => T | undefined;

/** Wraps a tracer so that its errors go to `onError` and cannot affect a lock. */
export function guardedTracer(tracer: LockTracer, onError: (error: unknown) => void): LockTracer {
  const guard: Guard = (action) => {
    try {
      return action();
    } catch (error) {
      onError(error);
      return undefined;
    }
  };
  const guardHold = (trace: HoldTrace | undefined): HoldTrace => ({
    run: (body) => runOnce(trace, body, guard),
    lost: (reason) => guard(() => trace?.lost(reason)),
    ended: () => guard(() => trace?.ended()),
  });
  const guardWait = (trace: WaitTrace | undefined): WaitTrace => ({
    granted: (handedOff) => guardHold(guard(() => trace?.granted(handedOff))),
    refused: (reason) => guard(() => trace?.refused(reason)),
  });
  return { wait: (lock) => guardWait(guard(() => tracer.wait(lock))) };
}

/** Runs `body` exactly once and returns or throws its outcome, even if the tracer skips it, repeats it or throws. */
function runOnce<T>(trace: HoldTrace | undefined, body: () => T, guard: Guard): T {
  const outcomes: (() => T)[] = [];
  const run = () => {
    if (outcomes.length === 0) outcomes.push(outcomeOf(body));
  };
  guard(() => trace?.run(run));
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

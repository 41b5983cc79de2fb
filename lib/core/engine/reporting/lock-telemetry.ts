import type { EventHub } from './event-hub.js';
import type { IdempotencyEvents } from './idempotency-events.js';
import type { LockEventListener, LockEventName } from './lock-events.js';

/** The `telemetry` option of `LockModule` and `IdempotencyModule`. Create it with `openTelemetry()`. */
export interface LockTelemetry {
  /** The name of the integration. It keeps the published type from matching any object. */
  readonly integration: 'opentelemetry';
  /**
   * Subscribes to the module's locks, before the stores are opened. An error fails the start-up.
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

export interface LockTelemetrySource {
  readonly stores: readonly StoreName[];
  on<E extends LockEventName>(event: E, listener: LockEventListener<E>): () => void;
  trace(tracer: LockTracer): void;
}

export interface StoreName {
  readonly name: string;
  /** The kind of store, such as `redis` or `postgres`. */
  readonly backend: string;
}

/** What a trace may record of a lock. The key may be sensitive, and has unbounded cardinality. */
export interface TracedLock {
  readonly store: string;
  readonly template: string | undefined;
}

/** Traces calls. {@link wait} and {@link HoldTrace.run} run in the caller's async context, for the parent span. */
export interface LockTracer {
  wait(lock: TracedLock): WaitTrace;
}

/** The trace of one wait. Exactly one of its methods is called, once. */
export interface WaitTrace {
  granted(handedOff: boolean): HoldTrace;
  /** Also called for a withdrawn wait. The message of `reason` may contain the key. */
  refused(reason: unknown): void;
}

export interface HoldTrace {
  run<T>(body: () => T): T;
  /** `reason` does not contain the key. */
  lost(reason: string): void;
  /** Called last: at the loss, or at the store's reply to the release. */
  ended(): void;
}

type Guard = <T>(action: () => T) => T | undefined;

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

/** Runs `body` exactly once, even if the tracer skips it, repeats it or throws. */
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

import type { HoldTrace, LockTracer, WaitTrace } from './lock.telemetry.js';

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

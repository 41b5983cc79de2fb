import type { Attributes, Context, Span, Tracer } from '@opentelemetry/api';
import type { HoldTrace, LockTracer, TracedLock, WaitTrace } from '../../core/engine/reporting/lock-telemetry.js';
import { codeOf, isLockError, LockErrorCode } from '../../core/errors/index.js';
import { ATTRIBUTE, type Describe } from './attributes.js';

export type OpenTelemetryApi = typeof import('@opentelemetry/api');

/** Creates one span for a call's wait and one for its hold. Both are children of the caller's active span. */
export class LockSpans implements LockTracer {
  constructor(
    private readonly api: OpenTelemetryApi,
    private readonly tracer: Tracer,
    private readonly describe: Describe,
  ) {}

  wait(lock: TracedLock): WaitTrace {
    const parent = this.api.context.active();
    const attributes = this.describe(lock);
    const name = (what: string) => (lock.template === undefined ? what : `${what} ${lock.template}`);
    const span = this.tracer.startSpan(name('lock.wait'), { attributes }, parent);
    return {
      granted: (handedOff) => {
        span.setAttribute(ATTRIBUTE.outcome, 'acquired');
        span.end();
        return this.#hold(name('lock.hold'), { ...attributes, [ATTRIBUTE.handedOff]: handedOff }, parent);
      },
      refused: (reason) => {
        this.#refuse(span, reason);
        span.end();
      },
    };
  }

  #hold(name: string, attributes: Attributes, parent: Context): HoldTrace {
    const { context, SpanStatusCode, trace } = this.api;
    const span = this.tracer.startSpan(name, { attributes }, parent);
    let outcome = 'released';
    return {
      run: (body) => context.with(trace.setSpan(context.active(), span), body),
      lost: (reason) => {
        outcome = 'lost';
        span.addEvent('lock.lost', { [ATTRIBUTE.reason]: reason });
        span.setAttribute('error.type', 'LOCK_LOST');
        span.setStatus({ code: SpanStatusCode.ERROR, message: reason });
      },
      ended: () => {
        span.setAttribute(ATTRIBUTE.outcome, outcome);
        span.end();
      },
    };
  }

  #refuse(span: Span, reason: unknown): void {
    const { outcome, error } = failureOf(reason);
    span.setAttribute(ATTRIBUTE.outcome, outcome);
    if (error === undefined) return;
    span.setAttribute('error.type', error.code);
    span.recordException({ name: error.name, message: error.message });
    span.setStatus({ code: this.api.SpanStatusCode.ERROR, message: error.message });
  }
}

interface Failure {
  /** `refused`: the wait was aborted or withdrawn, or the application is shutting down. */
  readonly outcome: 'contended' | 'unavailable' | 'refused';
  readonly error?: { readonly name: string; readonly code: string; readonly message: string };
}

/** Drops the error's message, because it may contain the key. */
export function failureOf(reason: unknown): Failure {
  // Contention is normal. If it fails the call, the caller's span records that.
  if (isLockError(reason, LockErrorCode.Contended)) return { outcome: 'contended' };
  if (!isLockError(reason, LockErrorCode.Unavailable)) return { outcome: 'refused' };
  const cause = codeOf(reason.cause);
  const message = `the store did not respond${cause === undefined ? '' : ` (${cause})`}`;
  return { outcome: 'unavailable', error: { name: reason.name, code: reason.code, message } };
}

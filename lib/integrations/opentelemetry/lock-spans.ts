import type { Attributes, Context, Span, Tracer } from '@opentelemetry/api';
import type { HoldTrace, LockTracer, TracedLock, WaitTrace } from '../../core/engine/reporting/lock-telemetry.js';
import { codeOf, isLockError, LockErrorCode } from '../../core/errors/index.js';
import { ATTRIBUTE, type Describe } from './attributes.js';

/** The type of `@opentelemetry/api`, an optional peer that is imported on first use. */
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
      // Spans that the callback creates become children of the hold span.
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

/** How a wait ended, for a span. */
interface Failure {
  /** `refused` means that the wait was aborted or withdrawn, or that the application is shutting down. */
  readonly outcome: 'contended' | 'unavailable' | 'refused';
  /** The error to record on the span, if the outcome counts as one. */
  readonly error?: { readonly name: string; readonly code: string; readonly message: string };
}

/**
 * Reduces the error of a wait to its type and the code of its cause. The message is dropped because it may contain the
 * key.
 */
export function failureOf(reason: unknown): Failure {
  // Contention is normal, as when another instance runs a cron job. If it fails the call, the caller's span records
  // that.
  if (isLockError(reason, LockErrorCode.Contended)) return { outcome: 'contended' };
  if (!isLockError(reason, LockErrorCode.Unavailable)) return { outcome: 'refused' };
  const cause = codeOf(reason.cause);
  const message = `the store did not respond${cause === undefined ? '' : ` (${cause})`}`;
  return { outcome: 'unavailable', error: { name: reason.name, code: reason.code, message } };
}

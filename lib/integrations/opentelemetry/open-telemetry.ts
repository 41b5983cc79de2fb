import type { Meter, Tracer } from '@opentelemetry/api';
import type { LockTelemetry, LockTelemetrySource, LockTracer } from '../../core/engine/reporting/lock-telemetry.js';
import { loadPackage, optionalPackage } from '../../core/load-package.js';
import { readOptions, rules, type RulesFor } from '../../core/options/index.js';
import { describeLocks } from './attributes.js';
import { meterIdempotency } from './idempotency-metrics.js';
import { levelTracer, meterEvents } from './lock-metrics.js';
import { LockSpans, type OpenTelemetryApi } from './lock-spans.js';

/** The options of {@link openTelemetry}. */
export interface OpenTelemetryOptions {
  /**
   * Whether to create spans for waits and holds, such as `lock.wait order:<orderId>`. Default `true`.
   *
   * The outcome of `lock.wait` is `acquired`, `contended`, `unavailable`, or `refused` for any other end, such as a
   * cancellation or a shutdown. That of `lock.hold` is `released` or `lost`. An outage sets `error.type` to
   * `LOCK_UNAVAILABLE`, with the code of its cause in the status message. A loss sets it to `LOCK_LOST`, and adds the
   * event `lock.lost` with the reason.
   *
   * Under a lock from `acquire()`, `lock.hold` is not the parent of your spans. The requests of a waiting call belong
   * to the caller's trace, so call `campaign()` outside any span.
   */
  readonly spans?: boolean;
  /**
   * Whether to record metrics. Default `true`.
   *
   * The outcome of a wait is `acquired`, `contended` or `unavailable`, and that of a hold is `released` or `lost`. That
   * of an idempotent call is the name of its event. The counters of failures start at zero with the first lock of a
   * template, or the first call of an operation.
   */
  readonly metrics?: boolean;
  /** The tracer provider. Default: the global provider. */
  readonly tracerProvider?: { getTracer(name: string): unknown };
  /** The meter provider. Default: the global provider at application start-up. */
  readonly meterProvider?: { getMeter(name: string): unknown };
}

const SCOPE = 'nestjs-distributed-lock';
const RULES = {
  spans: rules.withDefault(true, rules.bool),
  metrics: rules.withDefault(true, rules.bool),
  tracerProvider: rules.optional(
    rules.having<NonNullable<OpenTelemetryOptions['tracerProvider']>>('a provider with getTracer()', 'getTracer'),
  ),
  meterProvider: rules.optional(
    rules.having<NonNullable<OpenTelemetryOptions['meterProvider']>>('a provider with getMeter()', 'getMeter'),
  ),
} satisfies RulesFor<OpenTelemetryOptions>;

const installed = optionalPackage(
  '@opentelemetry/api',
  'metrics',
  async (rethrow) => {
    try {
      return await import('@opentelemetry/api');
    } catch (error) {
      return rethrow(error);
    }
  },
  { version: '1.4', exports: 'metrics' },
);

/**
 * Enables metrics and spans: `LockModule.forRoot({ telemetry: openTelemetry() })`. They contain the key template, never
 * the key. Start the SDK before the application, because the meter provider is resolved at start-up. In
 * `IdempotencyModule`, it enables experimental counters, but no spans.
 *
 * @throws LockOptionsError when an option is invalid, or at start-up when `@opentelemetry/api` is not installed
 */
export function openTelemetry(options: OpenTelemetryOptions = {}): LockTelemetry {
  const shape = { callSite: 'openTelemetry()', example: '{ spans: false }' };
  const { spans, metrics, tracerProvider, meterProvider } = readOptions(shape, RULES, options);
  const loadApi = (): Promise<OpenTelemetryApi> =>
    loadPackage(shape.callSite, installed, 'install @opentelemetry/api and an OpenTelemetry SDK with an exporter.');
  const meterOf = (api: OpenTelemetryApi): Meter => (meterProvider ?? api.metrics).getMeter(SCOPE) as Meter;
  return {
    integration: 'opentelemetry',
    attach: async (source: LockTelemetrySource) => {
      const api = await loadApi();
      const describe = describeLocks(source);
      let tracer: LockTracer | undefined;
      if (spans) {
        tracer = new LockSpans(api, (tracerProvider ?? api.trace).getTracer(SCOPE) as Tracer, describe);
      }
      if (metrics) {
        const meter = meterOf(api);
        meterEvents(source, meter, describe);
        tracer = levelTracer(tracer, meter, describe);
      }
      if (tracer !== undefined) source.trace(tracer);
    },
    attachIdempotency: async (source) => {
      if (metrics) meterIdempotency(source, meterOf(await loadApi()));
    },
  };
}

import type { Meter, Tracer } from '@opentelemetry/api';
import type { LockTelemetry, LockTelemetrySource, LockTracer } from '../../core/engine/lock.telemetry.js';
import { readOptions, rules, type RulesFor } from '../../core/options/index.js';
import { loadApi } from './api.js';
import { describeLocks } from './attributes.js';
import { levelTracer, meterEvents } from './lock.meter.js';
import { LockSpans } from './lock.spans.js';

/** Providers are accepted by their shape: these types need no OpenTelemetry package. */
export interface OpenTelemetryOptions {
  /** Whether waits and holds become spans. Default `true`. */
  readonly spans?: boolean;
  /** Whether metrics are made. Default `true`. */
  readonly metrics?: boolean;
  /** Where spans go. Default: the provider that is registered globally. */
  readonly tracerProvider?: { getTracer(name: string): unknown };
  /** Where metrics go. Default: the provider that is registered globally when the application starts. */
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

/**
 * Metrics and spans of all locks, for `LockModule.forRoot({ telemetry: openTelemetry() })`. They show no key, but its template:
 * `order:<orderId>`. Start the SDK before the application: metrics go to the provider that is registered then.
 *
 * @throws LockOptionsError for an option that is wrong; at start, when `@opentelemetry/api` is not installed
 */
export function openTelemetry(options: OpenTelemetryOptions = {}): LockTelemetry {
  const shape = { place: 'openTelemetry()', example: '{ spans: false }' };
  const { spans, metrics, tracerProvider, meterProvider } = readOptions(shape, RULES, options);
  return {
    attach: async (source: LockTelemetrySource) => {
      const api = await loadApi();
      const describe = describeLocks(source);
      let tracer: LockTracer | undefined;
      if (spans) {
        tracer = new LockSpans(api, (tracerProvider ?? api.trace).getTracer(SCOPE) as Tracer, describe);
      }
      if (metrics) {
        const meter = (meterProvider ?? api.metrics).getMeter(SCOPE) as Meter;
        meterEvents(source, meter, describe);
        tracer = levelTracer(tracer, meter, describe);
      }
      if (tracer !== undefined) source.trace(tracer);
    },
  };
}

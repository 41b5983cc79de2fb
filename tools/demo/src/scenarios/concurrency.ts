import type { Cluster } from '../harness/cluster.js';

/** Work of one instance. Times are in ms since the epoch. */
export interface Span {
  readonly instance: string;
  readonly started: number;
  /** `null` unless it has finished. */
  readonly ended: number | null;
}

type Exits = Pick<Cluster, 'exitTimes'>;

/** Returns the number of spans in progress at the start of one. One that never finished has ended with its instance. */
export function concurrencyOf(span: Span, spans: readonly Span[], { exitTimes }: Exits): number {
  const endOf = ({ instance, ended }: Span): number => ended ?? exitTimes.get(instance) ?? Infinity;
  return (
    1 + spans.filter((other) => other !== span && other.started <= span.started && endOf(other) > span.started).length
  );
}

/** Returns the largest number of spans in progress at once. */
export function maxConcurrency(spans: readonly Span[], exits: Exits): number {
  return Math.max(0, ...spans.map((span) => concurrencyOf(span, spans, exits)));
}

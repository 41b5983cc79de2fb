import type { Cluster } from '../harness/cluster.js';

/** Work of one instance. Times are in ms since the epoch. */
export interface Span {
  readonly instance: string;
  readonly started: number;
  /** `null` unless it has finished. */
  readonly ended: number | null;
}

/** Returns the largest number of spans in progress at once. One that never finished has ended with its instance. */
export function maxConcurrency(spans: readonly Span[], { exitTimes }: Pick<Cluster, 'exitTimes'>): number {
  const endOf = ({ instance, ended }: Span): number => ended ?? exitTimes.get(instance) ?? Infinity;
  const during = (moment: number): number =>
    spans.filter((span) => span.started <= moment && endOf(span) > moment).length;
  return Math.max(0, ...spans.map(({ started }) => during(started)));
}

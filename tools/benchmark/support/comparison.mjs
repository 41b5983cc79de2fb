import { ratio, us } from './format.mjs';
import { median } from './statistics.mjs';

/**
 * Formats the samples of `ours` and one other contestant, with a row for each metric. All metrics are in µs.
 *
 * @param heading what the metrics measure
 */
export function printComparison(heading, { ours, ...others }, render) {
  const [[name, baseline]] = Object.entries(others);
  return render(
    [heading, 'ours', name, 'ratio'],
    Object.entries(ours).map(([metric, values]) => [
      metric,
      us(median(values)),
      us(median(baseline[metric])),
      ratio(values, baseline[metric]),
    ]),
  );
}

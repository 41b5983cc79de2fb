import { ms, ratio, us } from './format.mjs';
import { median } from './statistics.mjs';

/** Names the metric for one measure, such as `cpu`, in one row of a table. */
export const metricOf = (measure, row) => `${measure}: ${row}`;

/**
 * Formats one measure of `ours` and one other contestant, on each network.
 *
 * @param networks the result of `runTrials()`
 * @param shows selects rows by their label
 */
export function printComparison({ heading, measure = 'time', format = us, shows = () => true }, networks, render) {
  const other = Object.keys(networks[0].samples).find((name) => name !== 'ours');
  const prefix = metricOf(measure, '');
  return render(
    [heading, 'round trip', 'ours', other, 'ratio'],
    networks.flatMap(({ roundTrip, samples: { ours, [other]: baseline } }) =>
      Object.keys(ours)
        .filter((metric) => metric.startsWith(prefix) && shows(metric.slice(prefix.length)))
        .map((metric) => [
          metric.slice(prefix.length),
          ms(roundTrip),
          format(median(ours[metric])),
          format(median(baseline[metric])),
          ratio(ours[metric], baseline[metric]),
        ]),
    ),
  );
}

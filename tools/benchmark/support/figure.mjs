import { median, quantile } from './statistics.mjs';

/**
 * What is measured several times: its median, and the middle half of all rounds.
 *
 * @param unit less is better, unless it ends in `/s`
 */
export const figure = (values, unit) => ({
  median: median(values),
  low: quantile(values, 0.25),
  high: quantile(values, 0.75),
  unit,
});

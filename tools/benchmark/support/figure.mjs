import { median, quantile } from './statistics.mjs';

/** Summarizes repeated measurements by their median and quartiles. */
export const figure = (values, unit) => ({
  median: median(values),
  low: quantile(values, 0.25),
  high: quantile(values, 0.75),
  unit,
});

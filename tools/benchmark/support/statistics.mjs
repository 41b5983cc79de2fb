import jStat from 'jstat';

export const { geomean, mean, median, percentile, sum } = jStat;

/**
 * Estimates the ratio of two paired samples, with Student's t interval over the logarithms of the pairs' ratios. With
 * geometric means, unlike medians, the mean of the ratios equals the ratio of the means that are printed beside it.
 *
 * @param values one value for each trial
 * @param baseline the values of the baseline in the same trials
 */
export function ratioOf(values, baseline, confidence) {
  const logs = values.map((value, trial) => Math.log(value / baseline[trial]));
  const center = mean(logs);
  const [low, high] = jStat.tci(center, 1 - confidence, logs).map(Math.exp);
  return { estimate: Math.exp(center), low, high };
}

/** Returns the median of the ratios of two paired samples, and their range. */
export function medianRatioOf(values, baseline) {
  const ratios = values.map((value, trial) => value / baseline[trial]);
  return { estimate: median(ratios), low: Math.min(...ratios), high: Math.max(...ratios) };
}

import { median, medianRatioOf } from './statistics.mjs';

export const number = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 }).format;
export const us = (value) => `${number(value)} µs`;
export const ms = (value) => `${number(value)} ms`;
export const roundTripOf = (value) => (value === null ? 'none' : ms(value));
export const mb = (bytes) => `${(bytes / 2 ** 20).toFixed(1)} MB`;

export const times = ({ estimate, low, high }) => `${estimate.toFixed(2)} × (${low.toFixed(2)}–${high.toFixed(2)})`;

/** Formats the ratio of two samples, with the range of its trials. */
export const ratio = (values, baseline) => (values === baseline ? 'baseline' : times(medianRatioOf(values, baseline)));

/** Formats the median of some rates, with their range if there are several. */
export function rates(values) {
  const [middle, low, high] = [median(values), Math.min(...values), Math.max(...values)].map(Math.round);
  return values.length === 1 ? String(middle) : `${middle} (${low}–${high})`;
}

/** Says how many runs a median is taken from. */
export const runsOf = ({ length }) => (length === 1 ? 'one run' : `${length} runs`);

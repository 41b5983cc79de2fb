import { ratioOf } from './statistics.mjs';

export const number = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 }).format;
export const us = (value) => `${number(value)} µs`;
export const ms = (value) => `${number(value)} ms`;
export const mb = (bytes) => `${(bytes / 2 ** 20).toFixed(1)} MB`;

export const times = ({ estimate, low, high }) => `${estimate.toFixed(2)} × (${low.toFixed(2)}–${high.toFixed(2)})`;

/** Formats the ratio of two samples, with its confidence interval. */
export const ratio = (values, baseline) => (values === baseline ? 'baseline' : times(ratioOf(values, baseline)));

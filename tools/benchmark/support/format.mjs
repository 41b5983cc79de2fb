// A figure without samples is NaN, or null in a run's file.
const shown = (text) => (value) => (Number.isFinite(value) ? text(value) : '–');

export const us = shown((value) => `${value.toFixed(value < 10 ? 2 : 1)} µs`);
export const ms = shown((value) => `${value.toFixed(value < 10 ? 2 : 0)} ms`);
export const times = shown((value) => `${value.toFixed(2)} ×`);
export const whole = shown((value) => value.toFixed(0));
export const mb = shown((bytes) => `${(bytes / 2 ** 20).toFixed(1)} MB`);

// What was never measured, such as a hand-off between processes that did not happen, is null in a run's file.
const shown = (text) => (value) => (Number.isFinite(value) ? text(value) : '–');

export const us = shown((value) => `${value.toFixed(value < 10 ? 2 : 1)} µs`);
export const ms = shown((value) => `${value.toFixed(value < 10 ? 2 : 0)} ms`);
export const times = shown((value) => `${value.toFixed(2)} ×`);
export const index = shown((value) => value.toFixed(3));
export const mb = shown((bytes) => `${(bytes / 2 ** 20).toFixed(1)} MB`);

const UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1_000],
];

/** Formats milliseconds: `850 ms`, `12 s`, `3 min 05 s`, `2 d 04 h`. */
export function duration(ms) {
  if (ms === null || ms === undefined) return '–';
  if (ms < 1_000) return `${Math.max(0, Math.round(ms))} ms`;
  const first = UNITS.findIndex(([, size]) => ms >= size);
  const [unit, size] = UNITS[first];
  const whole = `${Math.floor(ms / size)} ${unit}`;
  const next = UNITS[first + 1];
  return next ? `${whole} ${String(Math.floor((ms % size) / next[1])).padStart(2, '0')} ${next[0]}` : whole;
}

export function time(ms) {
  const date = new Date(ms);
  const isToday = date.toDateString() === new Date().toDateString();
  return date.toLocaleString('en', { dateStyle: isToday ? undefined : 'medium', timeStyle: 'long', hourCycle: 'h23' });
}

const numbers = new Intl.NumberFormat('en');
export const number = (value) => numbers.format(value);

export const count = (value, one, many = `${one}s`) => `${number(value)} ${value === 1 ? one : many}`;

export const outageOf = (store, { unavailable }) => `The store "${store}" is not responding (${unavailable}).`;

export const keyOf = ({ name, isPartial }) =>
  isPartial ? `${name}… (incomplete: the store lists only a part of this key)` : name;

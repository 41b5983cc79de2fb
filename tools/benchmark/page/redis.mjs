import { times, us } from '../support/format.mjs';
import { kindOf, markdownTable, nameOf } from './markdown.mjs';

/** A free key: one caller, then many at once. */
export function redis({ results }) {
  const alone = results.redis;
  const [some, many] = [results['redis-parallel'][64], results['redis-parallel'][256]];
  const names = Object.keys(alone.results);
  const rate = ({ results }, name) => (results[name] ? 1 / results[name].ratio.median : undefined);
  const cell = (value) => (value === undefined ? '–' : times(value));
  const rows = names.map((name) => {
    const { microseconds, ratio } = alone.results[name];
    const { clientMicroseconds, server } = some.results[name] ?? alone.results[name];
    return [
      nameOf(name),
      times(ratio.median),
      us(microseconds.median),
      cell(rate(some, name)),
      cell(rate(many, name)),
      us(clientMicroseconds),
      us(server.microseconds),
      server.commands.toFixed(0),
      Math.round(server.bytes),
    ];
  });
  const bars = names
    .filter((name) => some.results[name])
    .map((name) => ({ name, value: rate(some, name), label: times(rate(some, name)), kind: kindOf(name, some.base) }));
  const head = [
    '',
    'alone: time to the bare pair',
    'that is',
    '64 at once: rate to the bare pair',
    '256 at once',
    'processor, client',
    'processor, Redis',
    'commands in Redis',
    'bytes',
  ];
  return {
    charts: { redis: { title: 'Free keys, 64 callers at once: rate to the bare pair (more is better)', bars } },
    table: markdownTable(head, rows),
  };
}

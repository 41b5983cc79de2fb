import { index, ms, us } from '../support/format.mjs';
import { kindOf, markdownTable, nameOf } from './markdown.mjs';

export const hotKey = ({ results }) => firstLoad(results['redis-hot-key']);

export const postgresHotKey = ({ results }) => ({ table: firstLoad(results['postgres-hot-key']).table });

/** The first load, with all contestants. */
function firstLoad({ loads }) {
  const [[title, { results: byName }]] = Object.entries(loads);
  const entries = Object.entries(byName);
  const bars = (value) =>
    entries.map(([name, result]) => ({ name, value: value(result), label: ms(value(result)), kind: kindOf(name) }));
  const rows = entries.map(([name, { overheadMs, handOffMs, waitMs, jain, clientMicroseconds, overlaps }]) => [
    nameOf(name),
    ms(overheadMs.median),
    ms(handOffMs.p50),
    ms(waitMs.p50),
    ms(waitMs.p99),
    ms(waitMs.longest),
    index(jain.waits),
    index(jain.processes),
    us(clientMicroseconds),
    overlaps,
  ]);
  const head = [
    title,
    'beyond the hold',
    'hand-off p50',
    'wait p50',
    'wait p99',
    'longest wait',
    'fair by wait',
    'fair by process',
    'processor a hold',
    'overlaps',
  ];
  return {
    charts: {
      'hot-key-overhead': {
        title: 'One hot key: time lost between two holds (less is better)',
        bars: bars(({ overheadMs }) => overheadMs.median),
      },
      'hot-key-wait': {
        title: 'One hot key: the wait that one in a hundred exceeds (less is better)',
        bars: bars(({ waitMs }) => waitMs.p99),
      },
    },
    table: markdownTable(head, rows),
  };
}

/** Time lost between two holds, under each load. */
export function hotKeyLoads({ results }) {
  const loads = Object.entries(results['redis-hot-key'].loads);
  const names = Object.keys(loads.at(-1)[1].results);
  const rows = loads.map(([title, { results }]) => [
    title,
    ...names.map((name) => `${ms(results[name].overheadMs.median)}, ${ms(results[name].waitMs.p99)}`),
  ]);
  return { table: markdownTable(['lost between two holds, p99 of waits', ...names.map(nameOf)], rows) };
}

import { table } from '../../shared/table.mjs';
import { index, ms, us } from './format.mjs';

const columns = {
  'beyond the hold': ({ overheadMs }) => ms(overheadMs.median),
  'holds/s': ({ holdsPerSecond }) => holdsPerSecond.median.toFixed(0),
  'hand-off p50': ({ handOffMs }) => ms(handOffMs.p50),
  'wait p50': ({ waitMs }) => ms(waitMs.p50),
  'wait p99': ({ waitMs }) => ms(waitMs.p99),
  longest: ({ waitMs }) => ms(waitMs.longest),
  processor: ({ clientMicroseconds }) => us(clientMicroseconds),
  'J processes': ({ jain }) => index(jain.processes),
  'J waiters': ({ jain }) => index(jain.waiters),
  'J waits': ({ jain }) => index(jain.waits),
  overlaps: ({ overlaps }) => overlaps,
};

export function printHotKey({ loads }) {
  const tables = Object.entries(loads).map(([title, { results }]) => {
    const rows = Object.entries(results).map(([name, result]) => [
      name,
      ...Object.values(columns).map((cell) => cell(result)),
    ]);
    return table([title, ...Object.keys(columns)], rows);
  });
  return `${tables.join('\n\n')}

Hand-off: from one process to another. Processor: of all clients, for each hold. J: Jain's index, 1 when all are equal, of the holds that
each process and each waiter got, and of the single waits.`;
}

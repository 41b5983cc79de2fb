import { table } from '../../shared/table.mjs';
import { times, us } from './format.mjs';

/** What one caller alone waits for. */
export function printUncontended({ results, base }) {
  const rows = Object.entries(results).map(([name, { microseconds, ratio, clientMicroseconds, server }]) => [
    name,
    us(microseconds.median),
    times(ratio.median),
    spread(ratio),
    us(clientMicroseconds),
    ...work(server),
  ]);
  const head = ['', 'takes', `to the ${base}`, 'half of all rounds', 'processor here'];
  return table([...head, ...headOf(results)], rows);
}

/** What many callers together get done. */
export function printParallel({ results, base, inFlight }) {
  const rows = Object.entries(results).map(([name, { microseconds, ratio, clientMicroseconds, server }]) => [
    name,
    Math.round(1e6 / microseconds.median),
    times(1 / ratio.median),
    spread({ low: 1 / ratio.high, high: 1 / ratio.low }),
    us(clientMicroseconds),
    ...work(server),
  ]);
  const head = [`${inFlight} at once`, 'locks a second', `rate of the ${base}`, 'half of all rounds', 'processor here'];
  return table([...head, ...headOf(results)], rows);
}

const spread = ({ low, high }) => `${low.toFixed(2)}–${high.toFixed(2)}`;

const headOf = (results) =>
  Object.values(results).some(({ server }) => server) ? ['there', 'commands there', 'bytes'] : [];

const work = (server) =>
  server ? [us(server.microseconds), server.commands.toFixed(1), Math.round(server.bytes)] : [];

import { jain, mean, median, quantile, sum } from './statistics.mjs';
import { figure } from './figure.mjs';

/** @param turns for each round the reports of all processes */
export function summarize(turns, duration) {
  const rounds = turns.map((reports) => oneRound(reports, duration));
  const all = (name) => rounds.flatMap((round) => round[name]);
  const rate = (name, unit) =>
    figure(
      rounds.map((round) => round[name]),
      unit,
    );
  const waits = all('waits');
  const longest = Math.max(...all('longest'));
  const middle = (name) => median(rounds.map(({ jain }) => jain[name]));
  return {
    holds: sum(all('holds')),
    holdsPerSecond: rate('holdsPerSecond', '/s'),
    overlaps: sum(all('overlaps')),
    overheadMs: rate('overheadMs', 'ms'),
    // From one's end to the next's start, where the key goes to another process.
    handOffMs: { p50: quantile(all('handOffs'), 0.5), p99: quantile(all('handOffs'), 0.99) },
    waitMs: { mean: mean(waits), p50: quantile(waits, 0.5), p99: quantile(waits, 0.99), longest },
    clientMicroseconds: median(all('clientMicroseconds')),
    jain: { processes: middle('processes'), waiters: middle('waiters'), waits: middle('waits') },
  };
}

/** Times are ms since the start on the clock that all processes of a machine share. */
function oneRound(reports, duration) {
  const waiters = reports.flatMap(({ waiters }) => waiters);
  const holds = reports
    .flatMap(({ waiters }, process) =>
      waiters.flatMap(({ holds }) => holds.map(([from, to]) => ({ from, to, process }))),
    )
    .sort((a, b) => a.from - b.from);
  if (holds.length < 2) throw new Error('the key was held less than twice');
  const pairs = holds.slice(1).map((next, index) => ({ next, last: holds[index] }));
  const waits = waiters.flatMap(({ waits }) => waits);
  // Who still waited at the end has waited at least so long.
  const open = waiters.map(({ waitingSince }) => (waitingSince === null ? 0 : duration - waitingSince));
  const span = holds.at(-1).to - holds[0].from;
  return {
    holds: holds.length,
    holdsPerSecond: holds.length / (span / 1000),
    overlaps: pairs.filter(({ next, last }) => next.from < last.to).length,
    overheadMs: span / holds.length - mean(holds.map(({ from, to }) => to - from)),
    handOffs: pairs
      .filter(({ next, last }) => next.process !== last.process)
      .map(({ next, last }) => next.from - last.to),
    waits,
    longest: [...waits, ...open].reduce((most, wait) => Math.max(most, wait), 0),
    clientMicroseconds: sum(reports.map(({ processor }) => processor)) / holds.length,
    jain: {
      processes: jain(reports.map(({ waiters }) => sum(waiters.map(({ holds }) => holds.length)))),
      waiters: jain(waiters.map(({ holds }) => holds.length)),
      waits: jain(waits),
    },
  };
}

import { table } from '../../shared/table.mjs';

/** Smaller differences mean nothing to anybody. */
const LEAST = 0.05;

/**
 * Prints what is slower, and what is faster, in the second of two runs: figures whose middle halves of all rounds do not meet.
 *
 * @returns 1 when something is slower
 */
export function printChanges(before, after) {
  const old = new Map(figures(before.results));
  const both = figures(after.results).filter(([name]) => old.has(name));
  const changes = both.flatMap(([name, figure]) => {
    const change = changeOf(old.get(name), figure);
    return change === undefined ? [] : [{ name, change, from: old.get(name), to: figure }];
  });
  for (const kind of ['slower', 'faster']) {
    const rows = changes
      .filter(({ change }) => change > 1 === (kind === 'slower'))
      .map(({ name, change, from, to }) => [name, text(from), text(to), `${change.toFixed(2)} ×`]);
    console.log(rows.length === 0 ? `Nothing is ${kind}.` : table([kind, 'was', 'is', 'takes'], rows));
  }
  console.log(`${both.length} figures compared.`);
  return changes.some(({ change }) => change > 1) ? 1 : 0;
}

/** How many times as long it takes now; `undefined` when that may be noise. */
function changeOf(from, to) {
  const apart = from.high < to.low || to.high < from.low;
  const ratio = to.median / from.median;
  if (!apart || Math.abs(ratio - 1) < LEAST) return undefined;
  return from.unit.endsWith('/s') ? 1 / ratio : ratio;
}

/** What is a ratio to something in the same run is compared by that alone: the rest depends on what else the machine did. */
function figures(node, path = []) {
  if (node === null || typeof node !== 'object') return [];
  if (typeof node.median === 'number') return [[path.join(' · '), node]];
  const parts = node.ratio === undefined ? Object.entries(node) : [['ratio', node.ratio]];
  return parts.flatMap(([name, part]) => figures(part, [...path, name]));
}

const text = ({ median, unit }) => `${median.toPrecision(3)} ${unit}`;

import { faultsOf, holdsOf, type HistoryEntry, type Hold } from './history.js';
import type { Verdict } from './verdict.js';

const PIXELS_PER_SECOND = 40;
const MIN_WIDTH = 900;
const LEFT = 110;
const TOP = 110;
const LANE = 16;
const COLORS = {
  released: '#4477aa',
  lost: '#ee7733',
  killed: '#555555',
  overlap: '#cc0000',
  'token regression': '#aa33aa',
  fault: '#ccbb44',
};

/**
 * Draws a history as SVG: one lane for each key and worker slot, over a band for each fault. Each hold has a tooltip.
 */
export function drawTimeline(title: string, history: readonly HistoryEntry[], verdict: Verdict): string {
  const holds = holdsOf(history).filter(({ from, to }) => to > from);
  const faults = faultsOf(history).sort((a, b) => a.from - b.from);
  const seconds = Math.ceil([...holds, ...faults].reduce((end, { to }) => Math.max(end, to), 1) / 1_000);
  const scale = Math.max(PIXELS_PER_SECOND, MIN_WIDTH / seconds) / 1_000;
  const laneOf = ({ key, worker }: Hold) => `${key} ${worker.split('.')[0]}`;
  const lanes = [...new Set(holds.map(laneOf))].sort();
  const x = (ms: number) => Number((LEFT + ms * scale).toFixed(1));
  const y = (hold: Hold) => TOP + lanes.indexOf(laneOf(hold)) * LANE;
  const bottom = TOP + lanes.length * LANE;

  const text = (left: number, top: number, content: string, color = 'black') =>
    `<text x="${left}" y="${top}" fill="${color}">${content}</text>`;
  const bar = (
    { from, to }: { from: number; to: number },
    top: number,
    height: number,
    style: string,
    tooltip: string,
  ) =>
    `<rect x="${x(from)}" y="${top}" width="${Math.max(1, (to - from) * scale).toFixed(1)}" height="${height}" ${style}><title>${tooltip}</title></rect>`;
  const mark = (color: string) => (hold: Hold) =>
    `<circle cx="${x(hold.from)}" cy="${y(hold) + LANE / 2 - 2}" r="5" fill="${color}" stroke="white"/>`;

  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${x(seconds * 1_000) + LEFT}" height="${bottom + 30}" font-family="sans-serif" font-size="12">`,
    '<rect width="100%" height="100%" fill="white"/>',
    text(8, 20, title),
    ...Object.entries(COLORS).map(([name, color], index) => text(260 + index * 120, 20, `■ ${name}`, color)),
    ...faults.flatMap((fault, index) => {
      // Staggered, so that the names of neighboring faults stay legible.
      const top = 36 + (index % 4) * LANE;
      const style = `fill="${COLORS.fault}" opacity="0.3"`;
      return [bar(fault, top, bottom - top, style, fault.name), text(x(fault.from) + 2, top + 12, fault.name)];
    }),
    ...lanes.map((lane, index) => text(8, TOP + index * LANE + 10, lane)),
    ...holds.map((hold) =>
      bar(hold, y(hold), LANE - 4, `fill="${COLORS[hold.outcome]}"`, `${hold.id}, token ${hold.token}`),
    ),
    ...verdict.overlaps.map(mark(COLORS.overlap)),
    ...verdict.regressions.map(mark(COLORS['token regression'])),
    ...Array.from({ length: seconds / 2 + 1 }, (_, index) => text(x(index * 2_000), bottom + 18, `${index * 2} s`)),
    '</svg>\n',
  ].join('\n');
}

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { format } from 'prettier';
import { barChart, THEMES } from './chart.mjs';
import { sections } from './sections.mjs';

/**
 * Writes the figures of a run into `performance.md`, between the marks of each section, and draws the charts beside it. What the run
 * did not measure stays as it is.
 *
 * @param run what `--json` has written
 * @param docs the folder of the page
 */
export async function performancePage(run, docs) {
  const page = join(docs, 'performance.md');
  const folder = join(docs, 'performance');
  mkdirSync(folder, { recursive: true });
  let text = readFileSync(page, 'utf8');
  for (const [name, { of, show }] of Object.entries(sections)) {
    if (of.some((benchmark) => run.results[benchmark] === undefined)) continue;
    const { charts = {}, table } = show(run);
    const pictures = Object.entries(charts).map(([file, chart]) => {
      for (const theme of Object.keys(THEMES))
        writeFileSync(join(folder, `${file}.${theme}.svg`), barChart(chart, theme));
      return picture(file, chart);
    });
    text = between(text, name, [...pictures, table].join('\n\n'));
  }
  writeFileSync(page, text);
  writeFileSync(join(folder, 'run.json'), await format(JSON.stringify(run), { parser: 'json', printWidth: 120 }));
}

const picture = (file, { title, bars }) => `<picture>
  <source media="(prefers-color-scheme: dark)" srcset="performance/${file}.dark.svg">
  <img alt="${title}: ${bars.map(({ name, label }) => `${name} ${label}`).join(', ')}" src="performance/${file}.light.svg">
</picture>`;

function between(text, name, content) {
  const [start, end] = [`<!-- ${name}:start -->`, `<!-- ${name}:end -->`];
  const [from, to] = [text.indexOf(start), text.indexOf(end)];
  if (from === -1 || to === -1) throw new Error(`There are no marks ${start} … ${end}.`);
  return `${text.slice(0, from + start.length)}\n\n${content}\n\n${text.slice(to)}`;
}

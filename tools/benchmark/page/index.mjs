import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import prettier from 'prettier';
import { barChart, THEMES } from './chart.mjs';
import { DEFAULT_SUITES, loadSuite } from '../suites/index.mjs';

/**
 * Replaces every figure and chart of `performance.md`. Each suite has a section between markers with its name.
 *
 * @param run the results, as `--json` writes them
 * @param docs the folder of the page
 * @throws if the run is quick or incomplete, or has problems
 */
export async function writePage(run, docs) {
  if (run.quick || run.problems.length > 0 || DEFAULT_SUITES.some((name) => run.results[name] === undefined))
    throw new Error('The page needs a complete run without --quick and without problems. It was not changed.');
  const page = join(docs, 'performance.md');
  const folder = join(docs, 'performance');
  writeFileSync(
    join(folder, 'run.json'),
    await prettier.format(JSON.stringify(run), { parser: 'json', printWidth: 120 }),
  );

  const warning = run.busy ? '\n\n**The machine was busy during this run.**' : '';
  let text = between(readFileSync(page, 'utf8'), 'machine', Object.values(run.machine).join(' · ') + warning);
  for (const name of DEFAULT_SUITES) {
    const { print, chart } = await loadSuite(name);
    const parts = [print(run.results[name], markdownTable)];
    if (chart) {
      const data = chart(run.results[name]);
      for (const theme of Object.keys(THEMES))
        writeFileSync(join(folder, `${name}.${theme}.svg`), barChart(data, theme));
      parts.unshift(picture(name, data));
    }
    text = between(text, name, parts.join('\n\n'));
  }
  writeFileSync(page, text);
}

/** Aligns the first column to the left and the others to the right. */
function markdownTable(head, rows) {
  const line = (cells) => `| ${cells.join(' | ')} |`;
  return [line(head), line(head.map((_, column) => (column === 0 ? '---' : '--:'))), ...rows.map(line)].join('\n');
}

const picture = (file, { title, bars, format }) => `<picture>
  <source media="(prefers-color-scheme: dark)" srcset="performance/${file}.dark.svg">
  <img alt="${title}: ${bars.map(({ name, value }) => `${name}: ${format(value)}`).join('; ')}" src="performance/${file}.light.svg">
</picture>`;

function between(text, name, content) {
  const [start, end] = [`<!-- ${name}:start -->`, `<!-- ${name}:end -->`];
  const [from, to] = [text.indexOf(start), text.indexOf(end)];
  if (from === -1 || to === -1) throw new Error(`There are no marks ${start} … ${end}.`);
  return `${text.slice(0, from + start.length)}\n\n${content}\n\n${text.slice(to)}`;
}

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import prettier from 'prettier';
import { barChart, THEMES } from './chart.mjs';
import { DEFAULT_SUITES, loadSuite } from '../suites/index.mjs';

/**
 * Replaces the tables and charts of the suites in a run, and keeps the others. Each suite has a section of
 * `performance.md` between markers with its name.
 *
 * @param run the results, as `--json` writes them
 * @param docs the folder of the page
 * @throws if the run is quick, has problems, or has a suite without a section
 */
export async function writePage(run, docs) {
  const names = Object.keys(run.results);
  if (run.quick || run.problems.length > 0)
    throw new Error('The page needs a run without --quick and without problems. It was not changed.');
  const unknown = names.find((name) => !DEFAULT_SUITES.includes(name));
  if (unknown !== undefined) throw new Error(`The page has no generated table for "${unknown}". It was not changed.`);

  const page = join(docs, 'performance.md');
  const folder = join(docs, 'performance');
  const record = join(folder, 'run.json');
  const isComplete = names.length === DEFAULT_SUITES.length;
  const published = isComplete ? run : withRerun(JSON.parse(readFileSync(record, 'utf8')), run);

  let text = between(readFileSync(page, 'utf8'), 'machine', describeRuns(published));
  for (const name of names) {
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
  writeFileSync(record, await prettier.format(JSON.stringify(published), { parser: 'json', printWidth: 120 }));
  writeFileSync(page, text);
}

/**
 * Replaces some results of a complete run. `reruns` records where each of them was measured. When nothing is left of
 * the complete run, the latest one takes its place.
 */
function withRerun(complete, run) {
  const { machine, busy } = run;
  const names = Object.keys(run.results);
  const results = { ...complete.results, ...run.results };
  const reruns = { ...complete.reruns, ...Object.fromEntries(names.map((name) => [name, { machine, busy }])) };
  if (DEFAULT_SUITES.some((name) => !(name in reruns))) return { ...complete, results, reruns };
  for (const name of names) delete reruns[name];
  return { ...run, results, reruns };
}

/** Names the machine of the complete run, and of each other run what differs from it. */
function describeRuns({ machine, busy, reruns = {} }) {
  const warning = (isBusy) => (isBusy ? ' **The machine was busy during this run.**' : '');
  function describe(name) {
    const rerun = reruns[name];
    const changes = Object.keys(rerun.machine).filter((part) => rerun.machine[part] !== machine[part]);
    const setUp = changes.length === 0 ? 'the same set-up' : changes.map((part) => rerun.machine[part]).join(' · ');
    return `${setUp}.${warning(rerun.busy)}`;
  }
  const later = Array.from(
    Map.groupBy(Object.keys(reruns), describe),
    ([setUp, names]) => `Run separately: ${names.map((name) => `\`${name}\``).join(', ')}, with ${setUp}`,
  );
  return [`${Object.values(machine).join(' · ')}.${warning(busy)}`, ...later].join('\n\n');
}

/** Aligns the first column to the left and the others to the right. */
function markdownTable(head, rows) {
  const line = (cells) => `| ${cells.join(' | ')} |`;
  return [line(head), line(head.map((_, column) => (column === 0 ? '---' : '--:'))), ...rows.map(line)].join('\n');
}

const picture = (file, { title }) => `<picture>
  <source media="(prefers-color-scheme: dark)" srcset="performance/${file}.dark.svg">
  <img alt="${title}. The figures follow in a table." src="performance/${file}.light.svg">
</picture>`;

function between(text, name, content) {
  const [start, end] = [`<!-- ${name}:start -->`, `<!-- ${name}:end -->`];
  const [from, to] = [text.indexOf(start), text.indexOf(end)];
  if (from === -1 || to === -1) throw new Error(`There are no marks ${start} … ${end}.`);
  return `${text.slice(0, from + start.length)}\n\n${content}\n\n${text.slice(to)}`;
}

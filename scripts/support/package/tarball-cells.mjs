import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { root } from '../run.mjs';
import { output } from './command.mjs';

const checks = {
  attw: ['@arethetypeswrong/cli/dist/index.js'],
  publint: ['publint/src/cli.js', '--strict'],
};

/** What can be checked with the tarball alone. */
export function tarballCells(report, packed) {
  const cell = (row, work) => report.cell({ table: 'Tarball', row, column: 'result' }, [packed], work);
  for (const [row, [file, ...args]] of Object.entries(checks)) {
    cell(row, ({ path }) => output(process.execPath, [`scripts/node_modules/${file}`, ...args, path], { cwd: root }));
  }
  cell('source maps', async ({ files }) => {
    const missing = files.flatMap(mapsAndSources).filter((path) => !files.includes(path));
    assert.deepEqual(missing, [], 'what is referred to, but not there');
  });
  cell('links of the documentation', async ({ files }) => {
    const pages = files.filter((path) => path.endsWith('.md'));
    assert.ok(pages.length > 30);
    const missing = pages.flatMap((page) => linkedFrom(page).filter((path) => !files.includes(path)));
    assert.deepEqual(missing, [], 'what pages link to, but the package does not have');
  });
}

/** What a page links to or shows, but for other sites and headings. */
function linkedFrom(page) {
  const text = readFileSync(join(root, page), 'utf8').replaceAll(/^ *```[^]*?^ *```$|`[^`\n]*`/gm, '');
  const targets = [...text.matchAll(/\]\(([^)#\s]+)|\b(?:src|srcset)="([^"]+)"/g)].map(
    ([, link, source]) => link ?? source,
  );
  return targets.filter((target) => !/^[a-z]+:/.test(target)).map((target) => join(dirname(page), target));
}

/** The map that a file names, or the sources that a map does not have inside. */
function mapsAndSources(file) {
  if (!/\.(m?[jt]s|map)$/.test(file)) return [];
  const text = readFileSync(join(root, file), 'utf8');
  const beside = (name) => join(dirname(file), name).replaceAll('\\', '/');
  if (!file.endsWith('.map')) {
    return [...text.matchAll(/^\/\/# sourceMappingURL=(.+)$/gm)].map(([, name]) => beside(name));
  }
  const { sources, sourcesContent = [] } = JSON.parse(text);
  return sources.filter((_, index) => typeof sourcesContent[index] !== 'string').map(beside);
}

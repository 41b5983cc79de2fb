import { expect, jest, test } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path/posix';
import { run, TIMEOUT_MS, useSandbox } from './project.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useSandbox();

const packed = (pattern: RegExp) => sandbox.files.filter((path) => pattern.test(path));
const notPacked = (paths: string[]) => paths.filter((path) => !sandbox.files.includes(path));

test.each([
  { tool: 'attw', command: ['node_modules/@arethetypeswrong/cli/dist/index.js'] },
  { tool: 'publint', command: ['node_modules/publint/src/cli.js', '--strict'] },
])('$tool finds no problem', async ({ command }) => {
  await run(process.execPath, [...command, sandbox.tarball]);
});

test('has fewer than 400 files', () => {
  expect(sandbox.files.length).toBeLessThan(400);
});

test('has no source maps, and no reference to one', () => {
  expect(packed(/\.map$/)).toEqual([]);
  expect(packed(/^dist\//).filter((path) => readFileSync(path, 'utf8').includes('sourceMappingURL'))).toEqual([]);
});

// npm 11 warns about each of these, and other package managers ask for an approval.
test('has no script that runs at installation', () => {
  const { scripts } = JSON.parse(readFileSync('package.json', 'utf8')) as { scripts: object };
  expect(Object.keys(scripts).filter((name) => /^(pre|post)?(install|prepare)$/.test(name))).toEqual([]);
});

test('includes every file that the documentation links to', () => {
  const pages = packed(/\.md$/);
  expect(pages).toContain('docs/README.md');
  expect(notPacked(pages.flatMap(localLinksOf))).toEqual([]);
});

function localLinksOf(page: string): string[] {
  const prose = readFileSync(page, 'utf8').replaceAll(/^ *```[^]*?^ *```$|`[^`\n]*`/gm, '');
  const targets = prose.match(/(?<=\]\()[^)#\s]+|(?<=\b(?:src|srcset)=")[^"]+/g) ?? [];
  return targets.filter((target) => !/^[a-z]+:/.test(target)).map((target) => join(dirname(page), target));
}

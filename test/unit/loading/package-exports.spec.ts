import { expect, test } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { ENTRY_POINTS } from '../../../scripts/entry-points.mjs';

const manifest = JSON.parse(readFileSync('package.json', 'utf8')) as { exports: object; typesVersions: object };

const subpaths = ENTRY_POINTS.map(({ name }) => name).filter((name) => name !== 'index');

const conditions = (name: string) => ({
  'module-sync': `./dist/esm/${name}.js`,
  import: `./dist/esm/${name}.js`,
  require: `./dist/cjs/${name}.js`,
});

test('package.json exports every entry point in both formats', () => {
  expect(manifest.exports).toEqual({
    '.': conditions('index'),
    ...Object.fromEntries(subpaths.map((name) => [`./${name}`, conditions(name)])),
    './package.json': './package.json',
  });
});

test('package.json maps the same subpaths for compilers that ignore exports', () => {
  expect(manifest.typesVersions).toEqual({
    '*': Object.fromEntries(subpaths.map((name) => [name, [`./dist/cjs/${name}.d.ts`]])),
  });
});

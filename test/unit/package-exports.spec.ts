import { expect, test } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { ENTRY_POINTS } from '../../scripts/entry-points.mjs';

const manifest = JSON.parse(readFileSync('package.json', 'utf8')) as { exports: object; typesVersions: object };

const subpaths = ENTRY_POINTS.filter(({ name }) => name !== 'index').map(({ name, source }) => ({ name, file: source.slice('lib/'.length, -'.ts'.length) }));

function conditions(file: string) {
  const build = (format: string) => ({
    types: `./dist/${format}/${file}.d.ts`,
    default: `./dist/${format}/${file}.js`,
  });
  return { 'module-sync': build('esm'), import: build('esm'), require: build('cjs') };
}

test('package.json exports every store, integration and feature in both formats', () => {
  expect(manifest.exports).toEqual({
    '.': conditions('index'),
    ...Object.fromEntries(subpaths.map(({ name, file }) => [`./${name}`, conditions(file)])),
    './package.json': './package.json',
  });
});

test('package.json maps the same subpaths for compilers that ignore exports', () => {
  expect(manifest.typesVersions).toEqual({
    '*': Object.fromEntries(subpaths.map(({ name, file }) => [name, [`./dist/cjs/${file}.d.ts`]])),
  });
});

import { expect, test } from '@jest/globals';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { basename } from 'node:path';

const manifest = JSON.parse(readFileSync('package.json', 'utf8')) as { exports: object; typesVersions: object };

const entriesIn = (parent: string) =>
  readdirSync(`lib/${parent}`)
    .map((name) => `${parent}/${name}`)
    .filter((folder) => existsSync(`lib/${folder}/index.ts`));

/** Tells a store from the code that stores share: only a store exports a factory named after its folder. */
const isStore = (folder: string) =>
  readFileSync(`lib/${folder}/index.ts`, 'utf8').includes(` ${basename(folder)}Store`);

const FEATURES = ['fencing', 'idempotency', 'inspector', 'testing', 'transaction'];
const folders = [...entriesIn('stores').filter(isStore), ...entriesIn('integrations'), ...FEATURES];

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
    ...Object.fromEntries(folders.map((folder) => [`./${basename(folder)}`, conditions(`${folder}/index`)])),
    './package.json': './package.json',
  });
});

test('package.json maps the same subpaths for compilers that ignore exports', () => {
  expect(manifest.typesVersions).toEqual({
    '*': Object.fromEntries(folders.map((folder) => [basename(folder), [`./dist/cjs/${folder}/index.d.ts`]])),
  });
});

import { readFileSync } from 'node:fs';

const tsconfig = readFileSync(new URL('../tsconfig.json', import.meta.url), 'utf8').replace(/^\s*\/\/.*$/gm, '');

/** The entry points of the package, from the `paths` of tsconfig.json. The name of the root entry is `index`. */
export const ENTRY_POINTS = Object.entries(JSON.parse(tsconfig).compilerOptions.paths).map(([specifier, [path]]) => ({
  specifier,
  name: specifier.split('/')[1] ?? 'index',
  source: path.replace('./', ''),
}));

/** The entry points of the stores. `lib/stores/index.ts` is not one: it exports their contract. */
export const STORE_ENTRY_POINTS = ENTRY_POINTS.filter(({ source }) => /^lib\/stores\/.+\/index\.ts$/.test(source));

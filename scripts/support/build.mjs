import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { writePageFiles } from './page-files.mjs';
import { root, runBin, tsc } from './run.mjs';

/** Written last, so that its time says when a whole build was there. */
export const buildStamp = join(root, 'dist/cjs/package.json');

/** Compiles both formats into an empty dist. To be called {@link alone}. */
export async function build() {
  writePageFiles();
  rmSync(join(root, 'dist'), { recursive: true, force: true });
  const compile = (format, ...options) => runBin(tsc, ['-p', `tsconfig.build.${format}.json`, ...options]);
  // Both formats have the same sources, so one type check is enough.
  const codes = await Promise.all([compile('esm'), compile('cjs', '--noCheck')]);
  if (codes.some((code) => code !== 0)) return 1;
  unwrapDynamicImports(join(root, 'dist/cjs'));
  // The package is ESM; this folder is not.
  writeFileSync(buildStamp, '{\n  "type": "commonjs"\n}\n');
  return 0;
}

/**
 * tsc compiles `import()` to a `require()` inside a callback. Bundlers tolerate a missing optional peer only when its
 * `require()` is directly inside the `try` block, so the callback is removed.
 */
function unwrapDynamicImports(folder) {
  const wrapped = /Promise\.resolve\(\)\.then\(\(\) => (__importStar\(require\(['"][^'"]+['"]\)\))\)/g;
  for (const name of readdirSync(folder, { recursive: true })) {
    const file = join(folder, name);
    if (file.endsWith('.js')) writeFileSync(file, readFileSync(file, 'utf8').replace(wrapped, '$1'));
  }
}

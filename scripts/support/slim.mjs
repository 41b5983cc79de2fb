import { tokenizer, tokTypes } from 'acorn';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { root } from './run.mjs';

const INDENT = /^(?: {4})+/gm;
const tabsFor = (spaces) => '\t'.repeat(spaces.length / 4);

/** Leaves in dist what is published: small code, and the declarations that an entry leads to. */
export function slim() {
  for (const format of ['esm', 'cjs']) {
    const folder = join(root, 'dist', format);
    const needed = declarations(format);
    for (const name of readdirSync(folder, { recursive: true })) {
      const file = join(folder, name);
      if (file.endsWith('.d.ts') && !needed.has(file)) rmSync(file);
      else if (file.endsWith('.d.ts')) writeFileSync(file, readFileSync(file, 'utf8').replace(INDENT, tabsFor));
      else if (file.endsWith('.js')) writeFileSync(file, importsInTry(tabbed(readFileSync(file, 'utf8'))));
    }
  }
}

/** Four spaces at the start of a line are a tenth of all code; in a text of several lines they are part of it. */
function tabbed(code) {
  const tokens = tokenizer(code, { ecmaVersion: 'latest', sourceType: 'module' });
  const texts = [...tokens].filter(({ type }) => type === tokTypes.template).map(({ start, end }) => [start, end]);
  const inText = (at) => texts.some(([start, end]) => at > start && at < end);
  return code.replace(INDENT, (spaces, at) => (inText(at) ? spaces : tabsFor(spaces)));
}

/**
 * tsc makes a function around the `require()` that stands for an `import()`. Bundlers go on without a package that they do not
 * find only where its `require()` is in the `try` itself.
 */
function importsInTry(code) {
  return code.replace(/Promise\.resolve\(\)\.then\(\(\) => (__importStar\(require\(['"][^'"]+['"]\)\))\)/g, '$1');
}

/** The declarations that the package's entries refer to, directly or not. */
function declarations(format) {
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const condition = { esm: 'import', cjs: 'require' }[format];
  const found = new Set();
  const queue = Object.values(exports).flatMap((entry) => entry[condition]?.types ?? []);
  for (const path of queue) {
    const file = resolve(root, path);
    if (found.has(file)) continue;
    found.add(file);
    for (const [, name] of readFileSync(file, 'utf8').matchAll(/\b(?:from |import\(|import )['"](\.[^'"]+)\.js['"]/g)) {
      queue.push(join(dirname(file), `${name}.d.ts`));
    }
  }
  return found;
}

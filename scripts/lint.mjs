import { readApi } from '../tools/site/api-reference.mjs';
import {
  ensureBrowserPackages,
  ensureBuild,
  ensureDependencies,
  ensureScriptPackages,
  ensureTestPackages,
} from './support/ensure.mjs';
import { headline, runBin, tsc } from './support/run.mjs';

await ensureDependencies();
// The types of all that is checked, and the generator of the API reference.
await ensureTestPackages();
await ensureBrowserPackages();
await ensureScriptPackages();
// The sample application is checked as one that has installed the package.
await ensureBuild();

const checks = {
  eslint: () => runBin('eslint/bin/eslint.js', ['--max-warnings=0', '.']),
  prettier: () => runBin('prettier/bin/prettier.cjs', ['--check', '--log-level=warn', '.']),
  // The root project holds the type tests too.
  tsc: () => runBin(tsc, ['--noEmit']),
  'dependency-cruiser': () => runBin('dependency-cruiser/bin/dependency-cruise.mjs', ['lib']),
  'API reference': () =>
    readApi().then(
      () => 0,
      ({ message }) => {
        console.error(message);
        return 1;
      },
    ),
};

const failed = [];

async function runInTurn(names) {
  for (const name of names) {
    headline(name);
    if ((await checks[name]()) !== 0) failed.push(name);
  }
}

// ESLint takes as long as all others together. None of them prints anything unless it finds a fault.
const [slowest, ...others] = Object.keys(checks);
await Promise.all([runInTurn([slowest]), runInTurn(others)]);

console.log(failed.length > 0 ? `\nlint failed: ${failed.join(', ')}` : '\nlint passed');
process.exitCode = failed.length > 0 ? 1 : 0;

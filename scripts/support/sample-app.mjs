import { existsSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { alone } from './alone.mjs';
import { buildStamp } from './ensure.mjs';
import { fail, root, runBin, tsc } from './run.mjs';

const folder = join(root, 'sample-app');

const sampleApp = join(folder, 'dist/main.js');

/** Of the built sample app: see sample-app/src/demo/demo.contract.ts. */
export async function openDemo(settings) {
  const { openDemo } = await import(pathToFileURL(join(folder, 'dist/demo/open-demo.js')));
  return openDemo(settings);
}

/** Compiles the sample app unless that is newer than its sources and the library. */
export const ensureSampleApp = () => alone(compileSampleApp);

async function compileSampleApp() {
  const sources = readdirSync(join(folder, 'src'), { recursive: true }).map((name) => join(folder, 'src', name));
  const inputs = [buildStamp, join(folder, 'tsconfig.json'), join(folder, 'src'), ...sources];
  const newest = Math.max(...inputs.map((file) => statSync(file).mtimeMs));
  if (existsSync(sampleApp) && statSync(sampleApp).mtimeMs >= newest) return;
  console.log('Building the sample app …');
  rmSync(join(folder, 'dist'), { recursive: true, force: true });
  if ((await runBin(tsc, ['-p', 'sample-app'])) !== 0) fail('The build of the sample app failed.');
}

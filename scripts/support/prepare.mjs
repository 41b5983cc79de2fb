import { spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { cleanUp, onEnd } from './cleanup.mjs';
import { ensureBenchmarkPackages, ensureBuild, ensureDependencies, ensureServer } from './ensure.mjs';
import { programsOf } from './stores.mjs';

const self = fileURLToPath(import.meta.url);

const steps = { 'benchmark-packages': ensureBenchmarkPackages };
for (const program of programsOf()) steps[program] = () => ensureServer(program);

/** Like {@link tryPrepare}, but ends the script when that fails. */
export async function prepare(...names) {
  if (await tryPrepare(...names)) return;
  await cleanUp();
  process.exit(1);
}

/**
 * Installs and builds what is missing, and some of `steps`, in a process whose whole output goes to stderr: stdout
 * belongs to the caller's result.
 *
 * @returns whether all is there
 */
export async function tryPrepare(...names) {
  const child = spawn(process.execPath, [self, ...names], { stdio: ['ignore', 2, 2] });
  onEnd(() => child.kill());
  return (await new Promise((resolve) => child.once('close', resolve))) === 0;
}

if (process.argv[1] === self) {
  await ensureDependencies();
  await ensureBuild();
  for (const name of process.argv.slice(2)) await steps[name]();
}

import { buildSync } from 'esbuild';
import { mkdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';

// Below test/, so that what only tests use is found from there.
const FOLDER = join(process.cwd(), 'test/node_modules/.cache');

const files = new Map<string, string>();

/**
 * Compiles a program of the tests and all of ours that it imports into one file, once for each spec: a process that
 * compiles its modules itself takes two seconds of a processor to start.
 *
 * @param source from the root of the project
 * @returns what to start; it needs no loader
 */
export function compiled(source: string): string {
  const known = files.get(source);
  if (known !== undefined) return known;
  const file = join(FOLDER, source.replaceAll('/', '-').replace(/\.ts$/, '.mjs'));
  const own = `${file}.${process.pid}`;
  mkdirSync(FOLDER, { recursive: true });
  buildSync({
    entryPoints: [source],
    outfile: own,
    bundle: true,
    packages: 'external',
    platform: 'node',
    format: 'esm',
    target: 'node26',
  });
  // At once: other specs may be starting the same program.
  renameSync(own, file);
  files.set(source, file);
  return file;
}

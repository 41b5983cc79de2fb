import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { compiled } from './compiled.js';

/** Runs the command-line tool, and returns its standard output. Rejects if it fails. */
export async function cliOutput(...args: string[]): Promise<string> {
  const env = { ...process.env, NODE_OPTIONS: '' };
  return (await promisify(execFile)(process.execPath, [compiled('lib/cli/main.ts'), ...args], { env })).stdout;
}

import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rename, rm, stat } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { CACHE_FOLDER } from './binaries.mjs';

const TEMPLATES = join(CACHE_FOLDER, 'templates');

/** Unlike `fs.cp()`, this keeps the owner. Root runs PostgreSQL as another user. */
const copy = (from: string, to: string) => promisify(execFile)('cp', ['-Rp', `${from}/.`, to]);

/**
 * Fills the empty data folder of an SQL server. The first call runs `initialize`, which takes seconds of CPU, and keeps
 * the result as a template. Later calls copy that.
 *
 * @param program the path of the program that `initialize` runs. An upgrade of it starts a new template
 * @param args the arguments that affect the result. A change of them starts a new template
 */
export async function fillDataFolder(
  folder: string,
  program: string,
  args: readonly string[],
  initialize: () => Promise<unknown>,
): Promise<void> {
  const { mtimeMs } = await stat(program);
  const hash = createHash('sha256').update([program, mtimeMs, process.getuid?.(), ...args].join('\n'));
  const template = join(TEMPLATES, `${basename(program)}-${hash.digest('hex').slice(0, 12)}`);
  if (existsSync(template)) {
    await copy(template, folder);
  } else {
    await initialize();
    // A template only saves time. Another worker may have been first, or the cache may be read-only.
    await keep(folder, template).catch(() => undefined);
  }
}

/** Other workers may be doing the same, so the template appears under its name only when it is complete. */
async function keep(folder: string, template: string): Promise<void> {
  await mkdir(TEMPLATES, { recursive: true });
  const incomplete = await mkdtemp(`${template}.`);
  try {
    await copy(folder, incomplete);
    await rename(incomplete, template);
  } finally {
    await rm(incomplete, { recursive: true, force: true });
  }
}

import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { promisify } from 'node:util';

/** A pitfall, as described in docs/concepts/pitfalls.md. */
export interface Pitfall {
  readonly name: string;
  readonly title: string;
  readonly damage: string;
  readonly cure: string;
  readonly code: string;
}

export interface PitfallResult {
  readonly wrong: Readonly<Record<string, unknown>>;
  readonly right: Readonly<Record<string, unknown>>;
}

const folder = pathToFileURL('tools/demo/pitfalls/');

/** @throws Error when the table of docs/concepts/pitfalls.md lacks one of them */
export async function readPitfalls(): Promise<readonly Pitfall[]> {
  const { NAMES } = (await import(new URL('names.mjs', folder).href)) as { readonly NAMES: readonly string[] };
  const page = await readFile('docs/concepts/pitfalls.md', 'utf8');
  return Promise.all(
    NAMES.map(async (name) => {
      const row = new RegExp(`^\\| (.+) \\(\`${name}\`\\) \\| (.+) \\| (.+) \\|$`, 'm').exec(page);
      if (row === null)
        throw new Error(`docs/concepts/pitfalls.md has no row "| title (\`${name}\`) | damage | cure |".`);
      const [title, damage, cure] = row.slice(1).map(plain) as [string, string, string];
      const code = (await readFile(new URL(`${name}.mjs`, folder), 'utf8')).replace(/^import .*\n/gm, '').trim();
      return { name, title, damage, cure, code };
    }),
  );
}

/** Runs a pitfall and its fix in a child process with its own Redis server. */
export async function tryPitfall(name: string): Promise<PitfallResult> {
  const script = fileURLToPath(new URL('index.mjs', folder));
  const { stdout } = await promisify(execFile)(process.execPath, [script, name]);
  const [wrong, right] = [...stdout.matchAll(/^ +(?:wrong|right) +(.*)$/gm)].map(([, json]) => JSON.parse(json!));
  return { wrong, right };
}

/** Strips Markdown links and backticks. */
const plain = (text: string): string => text.replace(/\[([^\]]+)\]\([^)]+\)/g, '$1').replaceAll('`', '');

import { expect, jest, test } from '@jest/globals';
import { once } from 'node:events';
import { cpSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { dirname, join } from 'node:path/posix';
import { json } from 'node:stream/consumers';
import { npm, pinned, run, TIMEOUT_MS, useSandbox } from './project.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useSandbox();

const packed = (pattern: RegExp) => sandbox.files.filter((path) => pattern.test(path));
const notPacked = (paths: string[]) => paths.filter((path) => !sandbox.files.includes(path));

test.each([
  { tool: 'attw', command: ['node_modules/@arethetypeswrong/cli/dist/index.js'] },
  { tool: 'publint', command: ['node_modules/publint/src/cli.js', '--strict'] },
])('$tool finds no problem', async ({ command }) => {
  await run(process.execPath, [...command, sandbox.tarball]);
});

test('has fewer than 400 files', () => {
  expect(sandbox.files.length).toBeLessThan(400);
});

test('has no source maps, and no reference to one', () => {
  expect(packed(/\.map$/)).toEqual([]);
  expect(packed(/^dist\//).filter((path) => readFileSync(path, 'utf8').includes('sourceMappingURL'))).toEqual([]);
});

// npm 11 and 12 warn about each of these, and other package managers ask for an approval. For `prepare`, npm warns
// unless the package comes from a registry, so the one that builds a Git dependency is in the workspace tools/demo.
test('has no script that runs at installation', () => {
  const { scripts } = JSON.parse(readFileSync('package.json', 'utf8')) as { scripts: object };
  expect(Object.keys(scripts).filter((name) => /^(pre|post)?(install|prepare)$/.test(name))).toEqual([]);
});

test('starts and shuts down on the oldest Nest that its peer range admits', async () => {
  const { peerDependencies } = JSON.parse(readFileSync('package.json', 'utf8')) as {
    peerDependencies: Record<string, string>;
  };
  const nest = ['@nestjs/common', '@nestjs/core'].map(
    (name) => `${name}@${/[\d.]+/.exec(peerDependencies[name]!)![0]}`,
  );
  await sandbox.install('oldest', [sandbox.tarball, ...nest, pinned('reflect-metadata'), pinned('rxjs')]);
  cpSync('test/package/consumers/shutdown.mjs', sandbox.path('oldest/shutdown.mjs'));
  await run(process.execPath, ['shutdown.mjs'], sandbox.path('oldest'));
});

test('npm publishes the English README as the readme', async () => {
  let published: Promise<unknown> | undefined;
  const registry = createServer((request, response) => {
    const respond = (status: number) => response.writeHead(status, { connection: 'close' }).end('{}');
    if (request.method === 'PUT') published = json(request).finally(() => respond(200));
    else respond(404);
  });
  await once(registry.listen(0, '127.0.0.1'), 'listening');
  const address = `//127.0.0.1:${(registry.address() as AddressInfo).port}/`;
  try {
    const flags = ['--ignore-scripts', '--noproxy=127.0.0.1', `--${address}:_authToken=unused`];
    // npm refuses to publish a release candidate without a tag.
    await npm(['publish', '--tag=next', `--registry=http:${address}`, ...flags]);
  } finally {
    registry.close();
  }
  const { versions } = (await published) as { versions: Record<string, { readmeFilename: string }> };
  expect(Object.values(versions).map(({ readmeFilename }) => readmeFilename)).toEqual(['README.md']);
  // npm takes the first match of this pattern, in an order that it does not specify.
  expect(packed(/^README(\.|$)/i)).toEqual(['README.md']);
});

test('includes every file that the documentation links to', () => {
  const pages = packed(/\.md$/);
  expect(pages).toContain('docs/README.md');
  expect(notPacked(pages.flatMap(localLinksOf))).toEqual([]);
});

function localLinksOf(page: string): string[] {
  const prose = readFileSync(page, 'utf8').replaceAll(/^ *```[^]*?^ *```$|`[^`\n]*`/gm, '');
  const targets = prose.match(/(?<=\]\()[^)#\s]+|(?<=\b(?:src|srcset)=")[^"]+/g) ?? [];
  return targets.filter((target) => !/^[a-z]+:/.test(target)).map((target) => join(dirname(page), target));
}

// The program of the package, as npx runs it, without the client of any store.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';

const manifest = createRequire(import.meta.url).resolve('nestjs-distributed-lock/package.json');
const { bin, version } = JSON.parse(readFileSync(manifest, 'utf8'));
const run = (...args) =>
  spawnSync(process.execPath, [join(dirname(manifest), Object.values(bin)[0]), ...args], { encoding: 'utf8' });

assert.match(run('--help').stdout, /^Usage: nestjs-distributed-lock/);

for (const flag of ['--version', '-v']) {
  const { status, stdout } = run(flag);
  assert.deepEqual([status, stdout], [0, `${version}\n`]);
}

const { status, stderr } = run('list', '--url', 'postgres://user@127.0.0.1:1/app');
assert.match(stderr, /Install pg/);
assert.equal(status, 2);

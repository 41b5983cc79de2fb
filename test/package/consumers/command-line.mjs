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

const printed = run('--version');
assert.deepEqual([printed.status, printed.stdout], [0, `${version}\n`]);
// Meant as "verbose", it must not replace the command and report a success.
assert.equal(run('release', 'order:1', '--yes', '-v').status, 2);

for (const [client, url, options = '{}'] of [
  ['ioredis', 'redis://127.0.0.1:1'],
  ['pg', 'postgres://user@127.0.0.1:1/app'],
  ['mysql2', 'mysql://user@127.0.0.1:1/app'],
  ['mongodb', 'mongodb://127.0.0.1:1/app'],
  ['etcd3', 'etcd://127.0.0.1:1'],
  ['node-zookeeper-client', 'zookeeper://127.0.0.1:1'],
  // The file must exist, and later versions of Node.js have a driver of their own.
  ['better-sqlite3', `sqlite:${manifest}`, '{"driver":"better-sqlite3"}'],
]) {
  const { status, stderr } = run('list', '--url', url, '--options', options);
  assert.match(stderr, new RegExp(`install ${client}`, 'i'));
  assert.doesNotMatch(stderr, /table or collection|pass a/);
  assert.equal(status, 2);
}

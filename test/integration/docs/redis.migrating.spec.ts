import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';

let server: RedisServer;
let seen: Record<string, unknown>;

beforeAll(async () => {
  server = await RedisServer.start();
  const args = [
    '--disable-warning=ExperimentalWarning',
    '--import',
    'tsx',
    'test/support/workers/migrating.process.ts',
  ];
  const env = { ...process.env, NODE_OPTIONS: '' };
  const { stdout } = await promisify(execFile)(process.execPath, [...args, server.url], { env });
  seen = JSON.parse(stdout.trim().split('\n').at(-1)!);
}, 90_000);
afterAll(() => server.stop());

it.each([
  ['your own `SET NX` lock', 'lock:order:7'],
  ['redlock', 'order:7'],
  ['redis-semaphore', 'mutex:order:7'],
  ['murlock', 'Example:pay:7'],
  ['nestjs-simple-redis-lock', 'lock:order:7'],
])('a migration from %s changes the key in Redis', (name, key) => {
  expect(seen[`${name}, old`]).toEqual([key]);
  expect(seen[`${name}, new`]).toEqual(['{lock::order:7}']);
});

it('a method under both locks, for the time of a deploy from murlock, holds both', () => {
  expect(seen['murlock, both']).toEqual(expect.arrayContaining(['Example:pay:7', '{lock::order:7}']));
});

it('redlockStore on one server and both versions of redlock exclude each other', () => {
  expect(seen).toMatchObject({ 'redlock 4 excludes redlockStore': true, 'redlock 5 excludes redlockStore': true });
});

it('nestjs-simple-redis-lock releases what another call of the process holds', () => {
  expect(seen).toMatchObject({ 'nestjs-simple-redis-lock keeps the lock of another call': false });
});

import { afterAll, beforeAll, jest, test } from '@jest/globals';
import { writeFileSync } from 'node:fs';
import { PostgresServer } from '../../tools/servers/postgres-server.js';
import { RedisServer } from '../../tools/servers/redis/redis-server.js';
import { pinned, run, TIMEOUT_MS, useSandbox, VITEST } from './project.js';

const JEST_CONFIG = { fakeTimers: { enableGlobally: true }, testRegex: 'spec.cjs$', transform: {}, watchman: false };

jest.setTimeout(TIMEOUT_MS);
const sandbox = useSandbox();
const [postgres, redis] = await Promise.all([PostgresServer.start(), RedisServer.start()]);
afterAll(() => Promise.all([postgres.stop(), redis.stop()]));

beforeAll(async () => {
  await sandbox.createProject(11, [...['jest', 'ioredis', 'pg'].map(pinned), ...VITEST]);
  writeFileSync(sandbox.path('nest-11/urls.json'), JSON.stringify({ postgres: postgres.url, redis: redis.url }));
});

test.each([
  ['Jest', ['node_modules/jest/bin/jest.js', `--config=${JSON.stringify(JEST_CONFIG)}`, 'jest.fake-timers']],
  ['Vitest', ['node_modules/vitest/vitest.mjs', 'run', 'vitest.fake-timers']],
])('the package works if %s has installed fake timers before it is loaded', async (_runner, args) => {
  await run(process.execPath, args, sandbox.path('nest-11'));
});

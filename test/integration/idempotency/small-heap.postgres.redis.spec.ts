import { expect, it } from '@jest/globals';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { useServer } from '../../support/clean-ups.js';
import { compiled } from '../../support/compiled.js';

const servers = { redis: useServer(() => RedisServer.start()), postgres: useServer(() => PostgresServer.start()) };

it.each([
  ['200 responses of 850 kB on Fastify', 'redis', 'Fastify', { runs: 200, received: [201] }],
  ['200 responses of 850 kB on Express', 'postgres', 'Express', { runs: 200, received: [201] }],
  ['300,000 rows as a fingerprint and a result', 'redis', 'rows', { runs: 1, received: [300_000] }],
  ['3 MB of nested arrays as a body', 'redis', 'nested', { runs: 0, received: [400] }],
] as const)(
  'survives %s with %s in a heap of 256 MB',
  async (_, store, scenario, expected) => {
    const worker = compiled('test/integration/idempotency/small-heap.worker.ts');
    const args = ['--max-old-space-size=256', worker, scenario, store, servers[store]().url];

    const { stdout } = await promisify(execFile)(process.execPath, args);

    expect(JSON.parse(stdout)).toEqual(expected);
  },
  180_000,
);

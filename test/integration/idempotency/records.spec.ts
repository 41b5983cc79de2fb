import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll } from '@jest/globals';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteRecords } from '../../../lib/stores/sql/sqlite/index.js';
import { recordConformance } from '../../../lib/testing/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { sharedMysql } from '../../../tools/servers/mysql-server.js';
import { sharedPostgres } from '../../../tools/servers/postgres-server.js';
import { sharedRedis } from '../../../tools/servers/redis/redis-server.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';

const memory = memoryRecords();

// Another process has no share in it: its records stay when one of its users closes them.
recordConformance('memory', { createStore: () => Object.assign(Object.create(memory) as typeof memory, shared()) });

if (hasServer('redis')) {
  const server = await sharedRedis();
  afterAll(() => server.stop());
  recordConformance('redis', { createStore: () => redisRecords({ url: server.url, ...TIMEOUTS }) });
}

if (hasServer('postgres')) {
  const server = await sharedPostgres();
  afterAll(() => server.stop());
  recordConformance('postgres', { createStore: () => postgresRecords({ connection: server.url, ...TIMEOUTS }) });
}

if (hasServer('mysql')) {
  const server = await sharedMysql();
  afterAll(() => server.stop());
  recordConformance('mysql', {
    createStore: () => mysqlRecords({ connection: server.url, ...TIMEOUTS }),
    watches: false,
  });
}

const folder = mkdtempSync(join(tmpdir(), 'records-'));
afterAll(() => rmSync(folder, { recursive: true }));
recordConformance('sqlite', {
  createStore: () => sqliteRecords({ filename: join(folder, 'records.db') }),
  watches: false,
});

function shared() {
  const { acquire, complete, release, extend, inspect, forget, watch } = memory;
  const methods = Object.entries({ acquire, complete, release, extend, inspect, forget, watch });
  return {
    ...Object.fromEntries(methods.map(([name, method]) => [name, (method as () => unknown).bind(memory)])),
    close: () => Promise.resolve(),
  };
}

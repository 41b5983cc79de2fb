import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll } from '@jest/globals';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { mysqlRecords } from '../../../lib/stores/mysql/index.js';
import { postgresRecords } from '../../../lib/stores/postgres/index.js';
import { redisRecords } from '../../../lib/stores/redis/index.js';
import { sqliteRecords } from '../../../lib/stores/sqlite/index.js';
import { recordConformance } from '../../../lib/testing/index.js';
import { sharedMysql } from '../../support/servers/mysql-server.js';
import { sharedPostgres } from '../../support/servers/postgres-server.js';
import { sharedRedis } from '../../support/servers/redis/redis-server.js';

const [redis, postgres, mariadb] = await Promise.all([sharedRedis(), sharedPostgres(), sharedMysql()]);
const folder = mkdtempSync(join(tmpdir(), 'records-'));
const memory = memoryRecords();
afterAll(async () => {
  await Promise.all([redis.stop(), postgres.stop(), mariadb.stop()]);
  rmSync(folder, { recursive: true });
});

// Another process has no share in it: its records stay when one of its users closes them.
recordConformance('memory', () => Object.assign(Object.create(memory) as typeof memory, shared()));
recordConformance('redis', () => redisRecords({ url: redis.url }));
recordConformance('postgres', () => postgresRecords({ connection: postgres.url }));
recordConformance('mysql', () => mysqlRecords({ connection: mariadb.url }));
recordConformance('sqlite', () => sqliteRecords({ filename: join(folder, 'records.db') }));

function shared() {
  const { acquire, complete, release, extend, watch } = memory;
  const methods = Object.entries({ acquire, complete, release, extend, watch });
  return {
    ...Object.fromEntries(methods.map(([name, method]) => [name, (method as () => unknown).bind(memory)])),
    close: () => Promise.resolve(),
  };
}

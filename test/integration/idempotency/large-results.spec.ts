// Each server refuses a large record in its own way: with an error, a closed connection or a timeout.
import { Test } from '@nestjs/testing';
import { expect, it } from '@jest/globals';
import type { RecordStore } from '../../../lib/core/contract/index.js';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { mongodbRecords } from '../../../lib/stores/mongodb/index.js';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords } from '../../../lib/stores/sql/postgres/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import type { TestServer } from '../../../tools/servers/test-server.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';

interface Case {
  readonly name: string;
  /** The size of a result that the server refuses, in bytes. */
  readonly size: number;
  readonly start: () => Promise<TestServer>;
  readonly create: (url: string) => RecordStore;
  /** Runs when the tables exist. */
  readonly limit?: (server: TestServer) => Promise<unknown>;
}

const patient = { connectTimeout: '30s' } as const;
const CASES: readonly Case[] = [
  {
    name: 'redis',
    size: 1_000_000,
    start: () => RedisServer.start({ args: ['--proto-max-bulk-len', '1mb'] }),
    create: (url) => redisRecords({ ...patient, url }),
  },
  {
    name: 'mysql',
    size: 400_000,
    start: () => MysqlServer.start({ args: ['--max-allowed-packet=1M'] }),
    create: (connection) => mysqlRecords({ ...patient, connection }),
  },
  {
    name: 'mongodb',
    size: 13_000_000,
    start: () => MongodbServer.start(),
    create: (url) => mongodbRecords({ ...patient, url }),
  },
  {
    name: 'postgres',
    size: 400_000,
    start: () => PostgresServer.start(),
    create: (connection) => postgresRecords({ ...patient, connection }),
    // The size that exceeds commandTimeout would depend on the machine.
    limit: (server) =>
      (server as PostgresServer).query(`
        ALTER TABLE idempotency_record
        ADD CHECK (CASE WHEN length(response) > 100000 THEN pg_sleep(60)::text = '' ELSE true END)`),
  },
];

const cleanUps = useCleanUps();

it.each(CASES.filter(({ name }) => hasServer(name)))(
  'a call whose result $name refuses does not run again',
  async ({ size, start, create, limit }) => {
    const server = await start();
    cleanUps.push(() => server.stop());
    const imports = [IdempotencyModule.forRoot({ records: create(server.url), maxSize: 2 * size, lockTtl: '12s' })];
    const app = await (await Test.createTestingModule({ imports }).setLogger(silent).compile()).init();
    cleanUps.push(() => app.close());
    await limit?.(server);
    const idempotency = app.get(IdempotencyService);

    expect((await idempotency.run('key', () => 'x'.repeat(size))).length).toBe(size);

    await expect(idempotency.run('key', () => 'again')).rejects.toMatchObject({
      code: 'IDEMPOTENCY_NOT_REPLAYABLE',
      detail: expect.stringContaining('did not accept'),
    });
  },
);

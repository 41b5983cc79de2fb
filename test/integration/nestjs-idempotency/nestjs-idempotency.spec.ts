// The keys and payloads in the store contract of `@nestjs/idempotency`, on every record store.
import { Test } from '@nestjs/testing';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { RecordStore } from '../../../lib/core/contract/index.js';
import { provideIdempotencyStore } from '../../../lib/integrations/nestjs-idempotency/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { mongodbRecords } from '../../../lib/stores/mongodb/index.js';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteRecords } from '../../../lib/stores/sql/sqlite/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { sharedMysql } from '../../../tools/servers/mysql-server.js';
import { sharedPostgres } from '../../../tools/servers/postgres-server.js';
import { sharedRedis } from '../../../tools/servers/redis/redis-server.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';

const TTL = 60_000;

/** The part of `IdempotencyStorage` from `@nestjs/idempotency` that the adapter uses. */
class IdempotencyStorage {
  source!: RecordStore;

  registerSource(source: RecordStore): void {
    this.source = source;
  }
}

interface Server {
  readonly url: string;
  stop(): unknown;
}

function folder(): Server {
  const url = mkdtempSync(join(tmpdir(), 'records-'));
  return { url, stop: () => rmSync(url, { recursive: true }) };
}

const BACKENDS: [name: string, start: () => Server | Promise<Server>, create: (url: string) => RecordStore][] = [
  ['memory', folder, () => memoryRecords()],
  ['redis', sharedRedis, (url) => redisRecords({ ...TIMEOUTS, url })],
  ['postgres', sharedPostgres, (connection) => postgresRecords({ ...TIMEOUTS, connection })],
  ['mysql', sharedMysql, (connection) => mysqlRecords({ ...TIMEOUTS, connection })],
  ['mongodb', () => MongodbServer.start(), (url) => mongodbRecords({ url })],
  ['sqlite', folder, (url) => sqliteRecords({ filename: join(url, 'records.db') })],
];

describe.each(BACKENDS.filter(([name]) => hasServer(name)))('%s for @nestjs/idempotency', (_, start, create) => {
  let records: RecordStore;
  let source: RecordStore;
  let stop: () => Promise<void>;
  /** The keys that the adapter has passed to the store. */
  const names: string[] = [];

  beforeAll(async () => {
    const server = await start();
    records = create(server.url);
    const acquire = records.acquire.bind(records);
    records.acquire = (key, ...rest) => {
      names.push(key);
      return acquire(key, ...rest);
    };
    const providers = [IdempotencyStorage, provideIdempotencyStore(IdempotencyStorage, records)];
    const app = await (await Test.createTestingModule({ providers }).setLogger(silent).compile()).init();
    ({ source } = app.get(IdempotencyStorage));
    stop = async () => {
      await app.close();
      await server.stop();
    };
  });
  afterAll(() => stop());

  it('keeps keys apart exactly, however similar or long', async () => {
    const long = 'ж中/'.repeat(1_400);
    const similar = ['k', 'K', 'k ', 'k\t', 'é', 'e\u0301', '__proto__', '🔑', '\ud800', '\ud801', '\ufffd'];
    const keys = [...similar, ...similar.map((end) => long + end), long.slice(0, 2_048), long.repeat(250)];
    const response = { status: 402, headers: {}, body: 'O\'Reilly ü \0 \\ " 💳' };

    for (const [index, key] of keys.entries()) {
      expect(await source.acquire(key, 'a', `${index}`, TTL)).toEqual({ state: 'acquired' });
      expect(await source.acquire(key, 'a', '', TTL)).toEqual({ state: 'in-flight', fingerprint: `${index}` });
      expect([await source.extend(key, 'a', TTL), await source.release(key, 'a')]).toEqual([true, true]);
      await source.acquire(key, 'b', `${index}`, TTL);
      expect(await source.complete(key, 'b', response, TTL)).toBe(true);
    }

    for (const [index, key] of keys.entries())
      expect(await source.acquire(key, 'c', '', TTL)).toEqual({
        state: 'completed',
        fingerprint: `${index}`,
        response,
      });
  });

  it('names the record of a key of up to 2,048 characters by that key, and of a longer one by its hash', async () => {
    const key = 'n'.repeat(2_048);
    for (const each of [key, `${key}n`]) await source.acquire(each, 'a', '', TTL);

    expect(names.slice(-2)).toEqual([key, `${key}37d72f04d2e86c346fb339448df2cf445091431de24a38f0d4dfa43f00fc0649`]);
  });

  it("keeps a key apart from one that equals its record's name", async () => {
    for (const key of ['m'.repeat(4_000), 'm\ud800']) {
      await source.acquire(key, 'a', '', TTL);
      expect(await source.acquire(names.at(-1)!, 'b', '', TTL)).toEqual({ state: 'acquired' });
    }
  });
});

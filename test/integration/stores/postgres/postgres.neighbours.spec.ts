// What the store does to the other users of the server.
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import pg from 'pg';
import { LeaderElection, LockErrorCode, LockModule, LockService } from '../../../../lib/index.js';
import { postgresStore } from '../../../../lib/stores/sql/postgres/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { silent } from '../../../support/fakes/silent-logger.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { hasServer } from '../../../../tools/servers/binaries.mjs';
import { PgBouncer } from '../../../../tools/servers/pgbouncer.js';
import { PostgresServer } from '../../../../tools/servers/postgres-server.js';
import { TestEngine } from '../../../support/test-engine.js';
import { until } from '../../../support/time.js';
import { HOUR } from '../sql/sql-fixture.js';

const server = await PostgresServer.start();
afterAll(() => server.stop());

const cleanUps = useCleanUps();

async function connect(url = server.url): Promise<pg.Client> {
  const client = new pg.Client(url);
  await client.connect();
  cleanUps.push(() => client.end());
  return client;
}

test('neither a leader nor a waiting follower holds back VACUUM', async () => {
  @Injectable()
  @LeaderElection('feed')
  class Feed {
    onLeadershipAcquired(): void {}
  }
  const instance = async () => {
    const imports = [LockModule.forRoot({ store: postgresStore({ ...TIMEOUTS, connection: server.url }) })];
    const app = await Test.createTestingModule({ imports, providers: [Feed] })
      .setLogger(silent)
      .compile();
    cleanUps.push(() => app.close());
    return app.init();
  };
  const [app] = await Promise.all([instance(), instance()]);
  const hasFollower = async () => (await app.get(LockService).inspect('feed'))?.waiters === 1;
  await until(hasFollower);

  const db = await connect();
  await db.query('CREATE TABLE orders AS SELECT generate_series(1, 5000) AS id');
  await db.query('DELETE FROM orders');
  // Like any statement, a poll has a snapshot for the moment in which it runs.
  await until(async () => {
    await db.query('VACUUM orders');
    return (await db.query("SELECT pg_relation_size('orders')::int AS bytes")).rows[0].bytes === 0;
  });
  expect(await hasFollower()).toBe(true);
});

if (hasServer('pgbouncer')) {
  test.each(['session', 'transaction'] as const)(
    'behind %s pooling, waits and statements that time out terminate no session',
    async (mode) => {
      const db = await connect();
      const killed = async () => (await db.query('SELECT sum(sessions_killed)::int FROM pg_stat_database')).rows[0].sum;
      const killedBefore = await killed();
      const bouncer = await PgBouncer.start({ target: server.url, mode });
      cleanUps.push(() => bouncer.stop());
      const holder = new TestEngine(postgresStore({ ...TIMEOUTS, connection: server.url }));
      const waiter = new TestEngine(postgresStore({ ...TIMEOUTS, connection: bouncer.url, commandTimeout: '2s' }));
      for (const each of [holder, waiter]) {
        cleanUps.push(() => each.close());
        await each.engine.open();
      }
      const keys = Array.from({ length: 10 }, (_, index) => `${mode}:${index}`);
      await Promise.all(keys.map((key) => holder.acquire(key, { ttl: HOUR })));

      // Each query connects anew, so that it takes over the sessions that the store has left.
      const failures: unknown[] = [];
      const done = new AbortController();
      const otherClients = Array.from({ length: 4 }, async () => {
        while (!done.signal.aborted) {
          const client = new pg.Client(bouncer.url).on('error', (error) => failures.push(error));
          await client.connect();
          await client.query('SELECT pg_sleep(0.05)').catch((error: unknown) => failures.push(error));
          await client.end();
        }
      });
      try {
        for (let round = 0; round < 30; round += 1) {
          await Promise.all(keys.map((key) => expect(waiter.acquire(key, { wait: 50 })).rejects.toThrow()));
        }
        await db.query('BEGIN; LOCK TABLE distributed_lock');
        await expect(waiter.acquire('free', { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Unavailable });
        await db.query('COMMIT');
        expect(await (await waiter.acquire('free', { wait: 30_000 })).release()).toBe(true);
        await waiter.close();
      } finally {
        done.abort();
        await Promise.all(otherClients);
      }

      expect(failures).toEqual([]);
      expect(await killed()).toBe(killedBefore);
    },
  );

  test('a pooler and its clients survive a stall that outlasts the wait for a cancel request', async () => {
    const bouncer = await PgBouncer.start({ target: server.url, mode: 'session' });
    cleanUps.push(() => bouncer.stop());
    const other = (await connect(bouncer.url)).on('error', () => undefined);
    const locks = new TestEngine(postgresStore({ ...TIMEOUTS, connection: bouncer.url, commandTimeout: '2s' }));
    cleanUps.push(() => locks.close());
    await (await locks.acquire('before', { wait: 30_000 })).release();

    await server.pause();
    try {
      await expect(locks.acquire('during', { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Unavailable });
      await sleep(2_000);
    } finally {
      server.resume();
    }

    expect(await (await locks.acquire('after', { wait: 20_000 })).release()).toBe(true);
    expect((await other.query('SELECT')).rowCount).toBe(1);
  });
}

import { afterAll, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { DataSource, type QueryRunner } from 'typeorm';
import { createLockService } from '../../../lib/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { exampleWith, runnable } from '../../support/documentation.js';
import { sharedPostgres } from '../../../tools/servers/postgres-server.js';
import { until } from '../../support/time.js';

const cleanUps: (() => unknown)[] = [];

afterAll(async () => {
  for (const cleanUp of cleanUps.reverse()) await cleanUp();
});

it('the migration recipe runs each migration once, also CREATE INDEX CONCURRENTLY, before any instance continues', async () => {
  Logger.overrideLogger(false);
  const { url, stop } = await sharedPostgres();
  cleanUps.push(stop);
  const example = exampleWith('function migrate(', 'docs/guides/recipes.md');
  const load = runnable({ ...example, code: `${example.code}return migrate;` }, { createLockService, postgresStore });
  const migrate = await (load as () => Promise<(dataSource: DataSource, connection: string) => Promise<void>>)();

  // An empty database, which also separates the sessions of this test from others on a shared server.
  const admin = await new DataSource({ type: 'postgres', url }).initialize();
  cleanUps.push(() => admin.destroy());
  await admin.query('DROP DATABASE IF EXISTS recipes');
  await admin.query('CREATE DATABASE recipes');
  const connection = Object.assign(new URL(url), { pathname: '/recipes' }).href;
  const lockSessions = `SELECT pid FROM pg_stat_activity
    WHERE datname = 'recipes' AND backend_type = 'client backend' AND application_name <> 'orm'`;
  const runs: string[] = [];
  class CreateOrders1700000000000 {
    async up(runner: QueryRunner): Promise<void> {
      runs.push('table');
      await runner.query('CREATE TABLE orders (id int)');
      const waiting = 'SELECT FROM distributed_lock_waiter WHERE expires_at > clock_timestamp()';
      await until(async () => (await runner.query(waiting)).length === 2, 30_000);
    }
    async down(): Promise<void> {}
  }
  // Building the index waits for older snapshots, so it would deadlock with an instance that waits in a statement.
  class IndexOrders1700000000001 {
    readonly transaction = false;
    async up(runner: QueryRunner): Promise<void> {
      runs.push('index');
      await runner.query('DROP INDEX CONCURRENTLY IF EXISTS orders_id');
      await runner.query('CREATE INDEX CONCURRENTLY orders_id ON orders (id)');
    }
    async down(): Promise<void> {}
  }
  const instances: DataSource[] = [];
  while (instances.length < 3) {
    const dataSource = new DataSource({
      type: 'postgres',
      url: connection,
      applicationName: 'orm',
      migrations: [CreateOrders1700000000000, IndexOrders1700000000001],
    });
    instances.push(await dataSource.initialize());
    cleanUps.push(() => dataSource.destroy());
  }

  const boot = async (dataSource: DataSource): Promise<unknown> => {
    await migrate(dataSource, connection);
    return dataSource.query("SELECT indisvalid FROM pg_index WHERE indrelid = 'orders'::regclass");
  };
  expect(await Promise.all(instances.map(boot))).toEqual(instances.map(() => [{ indisvalid: true }]));
  expect(runs).toEqual(['table', 'index']);
  await until(async () => (await admin.query(lockSessions)).length === 0);
}, 90_000);

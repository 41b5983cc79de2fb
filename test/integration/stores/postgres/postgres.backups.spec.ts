import { execFileSync } from 'node:child_process';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { postgresRecords, postgresSchema, postgresStore } from '../../../../lib/stores/sql/postgres/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { binary } from '../../../../tools/servers/binaries.mjs';
import { PostgresServer } from '../../../../tools/servers/postgres-server.js';
import { take } from '../../../support/stores/requests.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { useLocks, useRecords } from '../sql/large-tables.js';

const server = await PostgresServer.start({ wal_level: 'logical' });
afterAll(() => server.stop());
beforeAll(() => server.query('CREATE ROLE backup LOGIN; CREATE ROLE app LOGIN'));
const cleanUps = useCleanUps();

let databases = 0;

/** Creates a database whose new tables the role `backup` can read. That suffices until there is a sequence. */
async function newDatabase() {
  const name = `shop_${(databases += 1)}`;
  await server.query(`CREATE DATABASE ${name}`);
  const urlOf = (role = 'postgres') => `postgres://${role}@127.0.0.1:${server.port}/${name}`;
  const admin = new pg.Client(urlOf());
  await admin.connect();
  cleanUps.push(() => admin.end());
  for (const privilege of ['USAGE ON SCHEMAS', 'SELECT ON TABLES'])
    await admin.query(`ALTER DEFAULT PRIVILEGES GRANT ${privilege} TO backup`);
  return {
    admin,
    url: urlOf(),
    dump: () => execFileSync(binary('pg_dump'), [urlOf('backup')], { encoding: 'utf8' }),
    migrate: async (schema?: string) => {
      for (const feature of ['locks', 'records', 'transaction', 'once'] as const)
        await admin.query(postgresSchema({ feature, schema }).join(';'));
    },
    useStores: async (role?: string) => {
      await useLocks(postgresStore({ ...TIMEOUTS, connection: urlOf(role) }));
      await useRecords(postgresRecords({ ...TIMEOUTS, connection: urlOf(role) }));
    },
  };
}

describe.each(['reporting', 'anon'])('on a server with the role %s, a backup role can dump', (role) => {
  beforeAll(() => server.query(`CREATE ROLE ${role}`));
  afterAll(() => server.query(`DROP ROLE ${role}`));

  it('what the stores have created', async () => {
    const { useStores, dump } = await newDatabase();
    await useStores();
    expect(dump()).toContain('COPY public.idempotency_record');
  });

  it('what a migration has created', async () => {
    const { migrate, dump } = await newDatabase();
    await migrate('locks');
    expect(dump()).toContain('COPY locks.distributed_lock_once');
  });
});

it.each(['app', 'PUBLIC'])('default privileges for %s are enough for the application', async (grantee) => {
  const { admin, migrate, useStores } = await newDatabase();
  for (const kind of ['TABLES', 'SEQUENCES'])
    await admin.query(`ALTER DEFAULT PRIVILEGES GRANT ALL ON ${kind} TO ${grantee}`);
  await migrate();
  await useStores('app');
});

it('stores and migrations run under the table locks of a dump, and with a publication of all tables', async () => {
  const { admin, url, migrate, useStores } = await newDatabase();
  await admin.query("CREATE PUBLICATION everything FOR ALL TABLES; SET lock_timeout = '5s'");
  await migrate();
  const { rows } = await admin.query<{ name: string }>('SELECT tablename AS name FROM pg_publication_tables');
  const dumper = new pg.Client(url);
  await dumper.connect();
  cleanUps.push(() => dumper.end());
  await dumper.query(`BEGIN; LOCK TABLE ${rows.map(({ name }) => name).join()} IN ACCESS SHARE MODE`);

  await migrate();
  await useStores();
  // This fails for a published table without a replica identity.
  for (const { name } of rows) await admin.query(`DELETE FROM ${name}`);
});

it('VACUUM truncates no table that has become empty, because a standby would cancel its dump for that', async () => {
  const { admin, migrate } = await newDatabase();
  await migrate();
  const sizes = async () => {
    const { rows } = await admin.query<{ name: string; heap: string; toast: string }>(`
      SELECT relname AS name, pg_relation_size(oid) AS heap, pg_relation_size(reltoastrelid) AS toast
      FROM pg_class WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace ORDER BY relname`);
    return rows;
  };
  // Too long for its row, even if compressed.
  const long = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 1000) AS n)";
  await admin.query(`
    INSERT INTO distributed_lock VALUES ('1', ${long}, '', '', NULL, now(), now());
    INSERT INTO distributed_lock_waiter (id, owner, expires_at) VALUES ('1', '', now());
    INSERT INTO idempotency_record VALUES ('1', '', '', '', ${long}, false, now());
    INSERT INTO distributed_lock_tx VALUES ('1', ${long});
    INSERT INTO distributed_lock_once VALUES ('1', '', ${long}, now())`);
  const filled = await sizes();
  expect(filled.filter(({ heap }) => heap === '0')).toEqual([]);

  for (const { name } of filled) await admin.query(`DELETE FROM ${name}`);
  await admin.query('VACUUM');

  expect(await sizes()).toEqual(filled);
});

it('tokens grow after an older dump is restored', async () => {
  const tokenAt = async (connection: string) => {
    const store = postgresStore({ ...TIMEOUTS, connection, createTable: false });
    cleanUps.push(() => store.close());
    await store.open();
    return (await take(store, 'key')).fence!;
  };
  const [original, restored] = [await newDatabase(), await newDatabase()];
  await original.useStores();
  const input = original.dump();
  const last = await tokenAt(original.url);
  execFileSync(binary('psql'), ['-X', '-v', 'ON_ERROR_STOP=1', restored.url], { input });
  expect(await tokenAt(restored.url)).toBeGreaterThan(last);
});

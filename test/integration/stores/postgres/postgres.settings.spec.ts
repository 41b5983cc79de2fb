import { afterAll, it } from '@jest/globals';
import pg from 'pg';
import { postgresRecords, postgresSchema, postgresStore } from '../../../../lib/stores/sql/postgres/index.js';
import { PostgresServer } from '../../../../tools/servers/postgres-server.js';
import { cleanUps, expectOutcome, type Database, type Outcome } from '../sql/sql-settings.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';

const server = await PostgresServer.start();
afterAll(() => server.stop());

let databases = 0;

/** Creates a database with the migration of an application, and the settings for its later sessions. */
async function configure(settings: string): Promise<Database> {
  const name = `shop_${(databases += 1)}`;
  const connection = server.url.replace(/postgres$/, name);
  const connect = async (): Promise<pg.Client> => {
    const client = new pg.Client(connection).on('error', () => undefined);
    await client.connect();
    cleanUps.push(() => client.end());
    return client;
  };
  await server.query(`CREATE DATABASE ${name}`);
  const admin = await connect();
  for (const feature of ['transaction', 'once'] as const) await admin.query(postgresSchema({ feature }).join(';'));
  await admin.query('CREATE TABLE account (id int PRIMARY KEY, balance int, fence bigint)');
  await admin.query('INSERT INTO account (id) VALUES (1)');
  for (const setting of settings.split('; ')) await admin.query(`ALTER DATABASE ${name} SET ${setting}`);
  return {
    store: () => postgresStore({ ...TIMEOUTS, connection }),
    records: () => postgresRecords({ ...TIMEOUTS, connection }),
    connect,
    count: async (table) => (await admin.query(`SELECT FROM ${table}`)).rowCount!,
  };
}

const SETTINGS: Record<string, Outcome> = {
  'synchronous_commit = local': {},
  'synchronous_commit = off': {},
  'default_transaction_read_only = on': { refused: /read-only, connect to the primary/, inTransaction: /read-only/ },
  'search_path = missing': { refused: /no schema of the search_path/, inTransaction: /cannot use its tables/ },
  "default_transaction_isolation = 'repeatable read'": { inTransaction: /tx has REPEATABLE READ/ },
  'default_transaction_isolation = serializable; default_transaction_deferrable = on': {
    inTransaction: /tx has SERIALIZABLE/,
  },
  'standard_conforming_strings = off; bytea_output = escape; quote_all_identifiers = on': {},
  "DateStyle = 'German, DMY'; IntervalStyle = iso_8601; TimeZone = 'Asia/Kolkata'; extra_float_digits = 0": {},
  'array_nulls = off; transform_null_equals = on; row_security = off': {},
  "statement_timeout = '5s'; lock_timeout = '1s'; idle_in_transaction_session_timeout = '10s'": {},
  'plan_cache_mode = force_generic_plan; enable_seqscan = off; enable_nestloop = off; jit = off': {},
  'client_min_messages = debug1; track_activities = off; session_replication_role = replica': {},
};

it.each(Object.entries(SETTINGS))('works, or is refused by name, with %s', async (settings, outcome) => {
  await expectOutcome(await configure(settings), outcome);
});

import { afterAll, beforeAll } from '@jest/globals';
import pg from 'pg';
import { postgresRecords, postgresSchema, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { urlOf, type Address } from '../../support/orms/libraries.mjs';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { applicationTables, everyLibrary } from './features.js';

let server: PostgresServer;
let address: Address;

beforeAll(async () => {
  // Every library runs into a deadlock, which takes a second to detect by default.
  server = await PostgresServer.start({ deadlock_timeout: '50ms', password_encryption: 'scram-sha-256' });
  address = {
    host: '127.0.0.1',
    port: server.port,
    user: 'app',
    password: 'p@ss/word',
    database: 'shop',
    schema: 'sales',
  };
  await server.requirePassword('app');
  await server.query(`CREATE ROLE app LOGIN PASSWORD '${address.password}'`);
  await server.query('CREATE DATABASE shop');
  await server.query('GRANT CREATE ON DATABASE shop TO app');
  const client = new pg.Client(urlOf('postgres', address));
  await client.connect();
  const tables = [
    ...postgresSchema({ feature: 'transaction' }),
    ...postgresSchema({ feature: 'once' }),
    ...applicationTables('bytea'),
  ];
  for (const text of ['CREATE SCHEMA sales', 'SET search_path TO sales', ...tables]) await client.query(text);
  await client.end();
}, 90_000);
afterAll(() => server?.stop());

everyLibrary({
  dialect: 'postgres',
  address: () => address,
  direct: () => ({ connection: urlOf('postgres', address), schema: 'sales' }),
  store: (options) => postgresStore({ ...TIMEOUTS, ...options }),
  records: (options) => postgresRecords({ ...TIMEOUTS, ...options }),
});

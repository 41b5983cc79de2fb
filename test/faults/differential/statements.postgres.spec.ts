import pg from 'pg';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { useServer } from '../../support/clean-ups.js';
import { randomStatements } from './statements.js';

const server = useServer(() => PostgresServer.start());

randomStatements('postgres', async (name) => {
  await server().query(`CREATE DATABASE ${name}`);
  const url = Object.assign(new URL(server().url), { pathname: name }).href;
  const client = new pg.Client(url);
  await client.connect();
  await client.query('CREATE TABLE item (id INT PRIMARY KEY)').finally(() => client.end());
  return url;
});

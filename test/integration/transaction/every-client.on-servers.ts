import { afterAll, beforeAll, describe } from '@jest/globals';
import mysql from 'mysql2/promise';
import { onceSchema, transactionSchema } from '../../../lib/transaction/index.js';
import { SERVER_NAME, sharedMysql } from '../../support/servers/mysql-server.js';
import { sharedPostgres } from '../../support/servers/postgres-server.js';
import { everyClient } from './every-client.js';
import { poolOf } from './postgres.clients.js';
import type { MakeClient } from './test-client.js';

type Clients = Readonly<Record<string, MakeClient>>;

export function everyClientOnPostgres(clients: Clients): void {
  describe('lockInTransaction on PostgreSQL', () => {
    let server: Awaited<ReturnType<typeof sharedPostgres>>;
    beforeAll(async () => {
      // Every client runs into a deadlock, which takes a second to detect by default.
      server = await sharedPostgres({ deadlock_timeout: '50ms' });
      const pool = poolOf(server.url);
      for (const text of [...transactionSchema('postgres'), ...onceSchema('postgres')]) await pool.query(text);
      await pool.query('CREATE TABLE IF NOT EXISTS counter (id text PRIMARY KEY, value int NOT NULL)');
      await pool.end();
    });
    afterAll(() => server?.stop());

    for (const [name, make] of Object.entries(clients)) {
      everyClient(name, make, ['advisory', 'row'], () => server.url);
    }
  });
}

/** @param shareAnOrigin the clients of which {@link everyClient} expects it */
export function everyClientOnMysql(clients: Clients, shareAnOrigin: (name: string) => boolean = () => false): void {
  describe(`lockInTransaction on ${SERVER_NAME}`, () => {
    let server: Awaited<ReturnType<typeof sharedMysql>>;
    beforeAll(async () => {
      server = await sharedMysql();
      const connection = await mysql.createConnection(server.url);
      for (const text of [...transactionSchema('mysql'), ...onceSchema('mysql')]) await connection.query(text);
      await connection.query('CREATE TABLE IF NOT EXISTS counter (id VARCHAR(64) PRIMARY KEY, value INT NOT NULL)');
      await connection.end();
    }, 90_000);
    afterAll(() => server?.stop());

    for (const [name, make] of Object.entries(clients)) {
      everyClient(name, make, ['row'], () => server.url, shareAnOrigin(name));
    }
  });
}

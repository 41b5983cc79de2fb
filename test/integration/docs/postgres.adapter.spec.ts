// Runs the adapter for postgres.js in "SQL libraries".
import { afterAll, expect, it } from '@jest/globals';
import postgres from 'postgres';
import { fencedRow } from '../../../lib/fencing/index.js';
import { lockInTransaction, type SqlAdapter } from '../../../lib/transaction/index.js';
import { sharedPostgres } from '../../../tools/servers/postgres-server.js';
import { exampleWith, runnable } from '../../support/documentation.js';

const server = await sharedPostgres();
const sql = postgres(server.url, { max: 1 });
afterAll(() => sql.end().then(server.stop));

it('the adapter locks, and stores JSON that is given as a string or as an object', async () => {
  const example = exampleWith("from 'postgres'");
  const scope = { postgres: () => sql, lockInTransaction };
  const load = runnable({ ...example, code: `${example.code}return adapter;` }, scope);
  const adapter = await (load as () => Promise<(sql: postgres.Sql) => SqlAdapter>)();

  await sql`CREATE TEMPORARY TABLE document (id int PRIMARY KEY, data jsonb, fence bigint)`;
  await sql`INSERT INTO document VALUES (1)`;
  const row = fencedRow(adapter(sql), 1n, { table: 'document', where: { id: 1 } });
  await row.read([]);
  for (const data of [{ paid: true }, ['a', 'b']]) {
    await row.update({ data: JSON.stringify(data) });
    expect(await row.read(['data'])).toEqual({ data });
  }
  await row.update({ data: { paid: false } });
  expect(await row.read(['data'])).toEqual({ data: { paid: false } });
});

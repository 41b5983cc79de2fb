import { randomBytes } from 'node:crypto';
import { afterAll, expect, test } from '@jest/globals';
import pg from 'pg';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import { postgresSchema, postgresStore, type PostgresStoreOptions } from '../../../../lib/stores/sql/postgres/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { PostgresBackend } from '../../../support/stores/postgres-backend.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { TestEngine } from '../../../support/test-engine.js';

const backend = await PostgresBackend.start();
afterAll(() => backend.stop());

const cleanUps = useCleanUps();

async function engine(options: Partial<PostgresStoreOptions>): Promise<TestEngine> {
  const source = options.pool ? {} : { connection: backend.directUrl };
  const made = new TestEngine(postgresStore({ ...TIMEOUTS, ...source, ...options }));
  cleanUps.push(() => made.close());
  await made.engine.open();
  return made;
}

const failure = (options: Partial<PostgresStoreOptions>): Promise<unknown> =>
  engine(options).then(
    () => undefined,
    (error: unknown) => error,
  );

const newName = (what: string): string => `${what}_${randomBytes(4).toString('hex')}`;

async function newSchema(name = newName('schema')): Promise<string> {
  await backend.query(`CREATE SCHEMA "${name}"`);
  cleanUps.push(() => backend.query(`DROP SCHEMA "${name}" CASCADE`));
  return name;
}

/** Creates a role that can only log in, and returns its connection settings. */
async function newRole(...settings: string[]): Promise<{ readonly role: string; readonly connection: string }> {
  const role = newName('role');
  await backend.query(`CREATE ROLE ${role} LOGIN PASSWORD 'none'`);
  cleanUps.push(() => backend.query(`DROP OWNED BY ${role} CASCADE; DROP ROLE ${role}`));
  for (const setting of settings) await backend.query(`ALTER ROLE ${role} SET ${setting}`);
  const url = new URL(backend.directUrl);
  url.username = role;
  url.password = 'none';
  return { role, connection: url.href };
}

const schemasWith = async (relation: string): Promise<string[]> => {
  const rows = await backend.query('SELECT relnamespace::regnamespace::text AS name FROM pg_class WHERE relname = $1', [
    relation,
  ]);
  return rows.map((row) => String(row['name']));
};

test('a search_path that the application has SET on pooled sessions is ignored', async () => {
  const [tenant, table] = [await newSchema(), newName('lock')];
  const shared = new pg.Pool({ connectionString: backend.directUrl, max: 2 });
  cleanUps.push(() => shared.end());
  const [locks, others] = [await engine({ table, pool: shared }), await engine({ table })];
  const excludes = async (holder: TestEngine): Promise<void> => {
    const hold = await holder.acquire('one');
    await expect(others.acquire('one', { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
    expect(await hold.release()).toBe(true);
  };
  await excludes(locks);
  const clients = await Promise.all([shared.connect(), shared.connect()]);
  for (const client of clients) {
    await client.query(`SET search_path = ${tenant}`);
    client.release();
  }
  await excludes(locks);
  await excludes(await engine({ table, pool: shared }));
  expect(await schemasWith(table)).toEqual(['public']);
  for (const client of clients) {
    expect((await client.query('SHOW search_path')).rows).toEqual([{ search_path: tenant }]);
  }
});

test('the default search_path of a role or a connection is used', async () => {
  const [schema, table] = [await newSchema('with-a-dash'), newName('lock')];
  const { role, connection } = await newRole(`search_path = nowhere, "${schema}", public`);
  await backend.query(`GRANT USAGE, CREATE ON SCHEMA "${schema}" TO ${role}`);
  const locks = await engine({ table, connection });
  await (await locks.acquire('one')).release();
  expect(await schemasWith(table)).toEqual([`"${schema}"`]);
  const other = newName('lock');
  const options = `-c search_path=${schema}`;
  await engine({ table: other, connection: { connectionString: backend.directUrl, options } });
  expect(await schemasWith(other)).toEqual([`"${schema}"`]);
});

test('tables in a later schema of the search_path are found', async () => {
  const [first, second, table] = [await newSchema(), await newSchema(), newName('lock')];
  await backend.query(postgresSchema({ table, schema: second }).join(';'));
  const options = `-c search_path=${first},${second}`;
  const locks = await engine({ table, connection: { connectionString: backend.directUrl, options } });
  await (await locks.acquire('one')).release();
  expect(await schemasWith(table)).toEqual([second]);
});

test('an empty search_path is reported, with the option to set', async () => {
  const connection = { connectionString: backend.directUrl, options: '-c search_path=' };
  expect(await failure({ connection })).toMatchObject({
    code: LockErrorCode.Options,
    message: expect.stringMatching(/no schema of the search_path.*postgresStore\(\{ schema \}\)/),
  });
  const schema = await newSchema();
  await (await (await engine({ connection, schema })).acquire('one')).release();
});

test('missing privileges are reported at start-up, and granting them is enough', async () => {
  const table = newName('lock');
  const { role, connection } = await newRole();
  await backend.query(postgresSchema({ table }).join(';'));
  for (const createTable of [true, false]) {
    expect(await failure({ table, connection, createTable })).toMatchObject({
      code: LockErrorCode.Options,
      message: expect.stringContaining(`lacks UPDATE on "public"."${table}_fence"`),
    });
  }
  await backend.query(`GRANT UPDATE ON SEQUENCE ${table}_fence TO ${role}`);
  await backend.query(`REVOKE EXECUTE ON FUNCTION ${table}_next_token FROM PUBLIC`);
  expect(await failure({ table, connection })).toMatchObject({
    message: expect.stringContaining(`lacks EXECUTE on "public"."${table}_next_token"`),
  });
  await backend.query(`GRANT EXECUTE ON FUNCTION ${table}_next_token TO ${role}`);
  for (const name of [table, `${table}_waiter`]) {
    await backend.query(`GRANT SELECT, INSERT, UPDATE ON ${name} TO ${role}`);
    expect(await failure({ table, connection })).toMatchObject({
      message: expect.stringContaining(`DELETE on "public"."${name}"`),
    });
    await backend.query(`GRANT DELETE ON ${name} TO ${role}`);
  }
  const [locks, others] = [await engine({ table, connection }), await engine({ table })];
  const hold = await locks.acquire('one');
  const waiting = others.acquire('one');
  expect(await hold.release()).toBe(true);
  expect(await (await waiting).release()).toBe(true);
});

test('a missing schema or database is an options error', async () => {
  for (const options of [
    { schema: 'nowhere', connection: backend.directUrl },
    { connection: backend.directUrl.replace(/[^/]*$/, 'nowhere') },
  ]) {
    expect(await failure(options)).toMatchObject({
      code: LockErrorCode.Options,
      retryable: false,
      message: expect.stringContaining('nowhere'),
    });
  }
});

test('the description contains the server, but no password', async () => {
  const { port, username, password } = new URL(backend.directUrl);
  const store = postgresStore({ connection: backend.directUrl });
  expect(store.description).toMatch(new RegExp(`^[^ ]*:${port}`));
  for (const secret of [username, password].filter(Boolean)) expect(store.description).not.toContain(`${secret}@`);
  await store.close();
});

test('a schema in the search_path may have a dot in its name', async () => {
  const [schema, table] = [await newSchema('with.a.dot'), newName('lock')];
  const { role, connection } = await newRole(`search_path = "${schema}"`);
  await backend.query(`GRANT USAGE, CREATE ON SCHEMA "${schema}" TO ${role}`);
  const locks = await engine({ table, connection });
  expect(await (await locks.acquire('one')).release()).toBe(true);
  expect(await schemasWith(table)).toEqual([`"${schema}"`]);
});

test('a schema in the search_path whose name could end a quoted string is refused', async () => {
  const { connection } = await newRole(`search_path = "${await newSchema("it's")}"`);
  await backend.query(`GRANT ALL ON SCHEMA "it's" TO PUBLIC`);
  expect(await failure({ connection })).toMatchObject({
    code: LockErrorCode.Options,
    message: expect.stringContaining('not a plain identifier'),
  });
});

test('the schema option accepts any name that the search_path does', async () => {
  const [schema, table] = [await newSchema('b5d63f44-9304 é'), newName('lock')];
  const locks = await engine({ schema, table, connection: backend.directUrl });
  expect(await (await locks.acquire('one')).release()).toBe(true);
  expect(await schemasWith(table)).toEqual([`"${schema}"`]);
});

test('a role without the CREATE privilege is told what to do', async () => {
  const schema = await newSchema();
  const { role, connection } = await newRole();
  await backend.query(`GRANT USAGE ON SCHEMA ${schema} TO ${role}`);
  expect(await failure({ schema, connection })).toMatchObject({
    code: LockErrorCode.Options,
    message: expect.stringMatching(`permission denied for schema.*postgresSchema.*grantTo: '${role}'`),
  });
});

test('a read-only server is reported as such', async () => {
  const table = newName('lock');
  const { connection } = await newRole('default_transaction_read_only = on');
  expect(await failure({ table, connection })).toMatchObject({
    code: LockErrorCode.Store,
    message: expect.stringContaining('this server is read-only, connect to the primary'),
  });
});

import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { afterAll, beforeEach, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import {
  postgresRecords,
  postgresSchema,
  postgresStore,
  type PostgresRecordsOptions,
  type SchemaOptions,
} from '../../../../lib/stores/sql/postgres/index.js';
import { lockInTransaction, onceInTransaction } from '../../../../lib/transaction/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { failureOf } from '../../../support/failure.js';
import { binary, hasServer } from '../../../../tools/servers/binaries.mjs';
import { hostedPostgres, printedSchema } from '../../../support/stores/hosted-sql.js';
import { inProduction } from '../../../support/stores/in-production.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { PgBouncer } from '../../../../tools/servers/pgbouncer.js';
import { until } from '../../../support/time.js';
import {
  advisedArguments,
  expectDropRefused,
  inTransaction,
  locks,
  records,
  recreated,
  startAndUse,
  type Feature,
} from '../sql/sql-features.js';

const { backend, urlOf, migrate, stop } = await hostedPostgres();
afterAll(stop);

let table: string;
beforeEach(() => void (table = `t${randomBytes(4).toString('hex')}`));
const cleanUps = useCleanUps();

const STORES = [{ feature: 'locks' }, { feature: 'records' }] as const;
const FEATURES = [...STORES, { feature: 'transaction' }, { feature: 'once' }] as const;
type Variant = (typeof FEATURES)[number];

async function connect(role: string): Promise<pg.Client> {
  const client = new pg.Client(urlOf(role));
  await client.connect();
  return client;
}

function featureOf(
  variant: Variant,
  role: string,
  more: Pick<PostgresRecordsOptions, 'schema' | 'createTable' | 'allowDataLoss'> = {},
): Feature {
  const names = { table, ...more };
  const options = { ...TIMEOUTS, connection: urlOf(role), ...names };
  const create = (): Feature => {
    if (variant.feature === 'locks') return locks(postgresStore(options));
    if (variant.feature === 'records') return records(postgresRecords(options));
    return inTransaction(
      () => connect(role),
      (tx, key) =>
        variant.feature === 'once'
          ? onceInTransaction(tx, key, names, () => 1)
          : lockInTransaction(tx, key, { ...names, mode: 'row', fencing: true }),
    );
  };
  const feature = create();
  cleanUps.push(() => feature.close());
  return feature;
}

const started = (...args: Parameters<typeof featureOf>) => startAndUse(featureOf(...args));

const runSchema = (options: SchemaOptions) => migrate(postgresSchema({ table, ...options }).join(';'));

/** Lists the objects of this test, with whether `role` has any privilege on them. */
function objects(role = 'anon') {
  return backend.query(
    `SELECT 'TABLE' AS kind, oid::regclass::text AS name,
       has_table_privilege($2, oid, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE, REFERENCES, TRIGGER') AS open
     FROM pg_class WHERE relkind = 'r' AND starts_with(relname, $1)
     UNION ALL SELECT 'SEQUENCE', oid::regclass::text, has_sequence_privilege($2, oid, 'USAGE, SELECT, UPDATE')
     FROM pg_class WHERE relkind = 'S' AND starts_with(relname, $1)
     UNION ALL SELECT 'FUNCTION', oid::regproc::text, has_function_privilege($2, oid, 'EXECUTE')
     FROM pg_proc WHERE starts_with(proname, $1)`,
    [table, role],
  ) as unknown as Promise<{ kind: string; name: string; open: boolean }[]>;
}

async function expectClosed(role?: string): Promise<void> {
  const found = await objects(role);
  expect(found).not.toEqual([]);
  expect(found.filter(({ open }) => open)).toEqual([]);
}

async function onEachTable(action: string): Promise<void> {
  for (const { kind, name } of await objects()) if (kind === 'TABLE') await migrate(`ALTER TABLE ${name} ${action}`);
}

it('closes a schema that it creates', async () => {
  await backend.query('ALTER DEFAULT PRIVILEGES FOR ROLE migrator GRANT ALL ON SCHEMAS TO anon');
  cleanUps.push(() => backend.query('ALTER DEFAULT PRIVILEGES FOR ROLE migrator REVOKE ALL ON SCHEMAS FROM anon'));
  await runSchema({ schema: table });
  const sql = "SELECT has_schema_privilege('anon', $1, 'USAGE, CREATE') AS open";
  expect(await backend.query(sql, [table])).toEqual([{ open: false }]);
});

it.each(['authenticated', 'anonymous', 'web_anon'])('closes new objects to %s too', async (role) => {
  await backend.query(`CREATE ROLE ${role}`);
  cleanUps.push(() => backend.query(`DROP OWNED BY ${role}; DROP ROLE ${role}`));
  // A function needs no default privileges: everybody may execute it.
  for (const kind of ['TABLES', 'SEQUENCES']) await migrate(`ALTER DEFAULT PRIVILEGES GRANT ALL ON ${kind} TO ${role}`);
  await runSchema({ schema: table });
  await expectClosed(role);
});

it('shows its sequences to no role that cannot read its tables', async () => {
  await migrate('ALTER DEFAULT PRIVILEGES GRANT INSERT ON TABLES TO app');
  cleanUps.push(() => migrate('ALTER DEFAULT PRIVILEGES REVOKE INSERT ON TABLES FROM app'));
  await runSchema({});
  expect((await objects('app')).filter(({ open }) => open)).toMatchObject([{ kind: 'TABLE' }, { kind: 'TABLE' }]);
});

it('refuses row-level security that an event trigger enables on the tables that it creates', async () => {
  await backend.query(`
    CREATE FUNCTION protect() RETURNS event_trigger LANGUAGE plpgsql
      AS 'BEGIN ALTER TABLE ${table} ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; END';
    CREATE EVENT TRIGGER protect ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION protect()`);
  cleanUps.push(() => backend.query('DROP FUNCTION protect CASCADE'));
  await expect(featureOf({ feature: 'records' }, 'migrator').start()).rejects.toThrow('DISABLE ROW LEVEL SECURITY');
});

it('the default privileges of the server open other objects to anon', async () => {
  await migrate(`CREATE TABLE ${table} (id int GENERATED ALWAYS AS IDENTITY)`);
  expect((await objects()).map(({ open }) => open)).toEqual([true, true]);
});

it("lockInTransaction() checks each schema's table for row-level security, also one that was missing before", async () => {
  const tx = await connect('migrator');
  cleanUps.push(() => tx.end());
  async function lockIn(schema: string): Promise<void> {
    await tx.query('BEGIN');
    await lockInTransaction(tx, 'key', { table, schema, mode: 'row' }).finally(() => tx.query('ROLLBACK'));
  }
  const [sound, secured] = [`${table}_sound`, `${table}_secured`];
  await runSchema({ feature: 'transaction', schema: sound });
  await lockIn(sound);
  await expect(lockIn(secured)).rejects.toThrow('postgresSchema({');
  await runSchema({ feature: 'transaction', schema: secured });
  await migrate(`ALTER TABLE ${secured}.${table} ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY`);
  await expect(lockIn(secured)).rejects.toThrow('DISABLE ROW LEVEL SECURITY');
});

describe.each(FEATURES)('%j', (variant) => {
  it('works for a role without CREATE after psql has run the command that its error advises', async () => {
    const names = { schema: `${table}_schema` };
    const error = await failureOf(featureOf(variant, 'app', names).start());
    expect(error).toMatchObject({ code: LockErrorCode.Options, message: expect.stringContaining('postgresSchema({') });
    const input = await printedSchema(
      ...advisedArguments(error),
      ...(STORES.includes(variant as never) ? [] : ['--grant', 'app']),
    );
    for (let run = 0; run < 2; run += 1)
      execFileSync(binary('psql'), ['-X', '-v', 'ON_ERROR_STOP=1', backend.directUrl], { input });
    await started(variant, 'app', names);
  });

  it('is closed to a public API after a migration, which keeps later grants when it is repeated', async () => {
    await runSchema(variant);
    await expectClosed();
    const error = await failureOf(featureOf(variant, 'app').start());
    expect(error).toMatchObject({ code: LockErrorCode.Options, message: expect.stringContaining('grantTo') });
    await migrate(await printedSchema(...advisedArguments(error)));
    await runSchema(variant);
    await started(variant, 'app');
    await expectClosed();
  });

  it('refuses row-level security, unless the role bypasses it', async () => {
    await runSchema({ ...variant, grantTo: 'app' });
    await onEachTable('ENABLE ROW LEVEL SECURITY');
    const refusal = { code: LockErrorCode.Options, message: expect.stringContaining('DISABLE ROW LEVEL SECURITY') };
    await expect(featureOf(variant, 'app').start()).rejects.toMatchObject(refusal);
    await started(variant, 'migrator');
    await onEachTable('FORCE ROW LEVEL SECURITY');
    await expect(featureOf(variant, 'migrator').start()).rejects.toMatchObject(refusal);
  });

  it('refuses a table that lacks a column', async () => {
    await runSchema(variant);
    await onEachTable('DROP COLUMN IF EXISTS key, DROP COLUMN IF EXISTS lock_key');
    await expect(featureOf(variant, 'migrator').start()).rejects.toMatchObject({
      code: LockErrorCode.Options,
      message: expect.stringMatching(/key" .*does not exist.*set the option table to another name/),
    });
  });
});

it('restores the queue, the sequence and the function in production too, because they hold no grant', async () => {
  inProduction(cleanUps);
  const feature = await started(STORES[0], 'migrator');
  await migrate(`DROP TABLE ${table}_waiter; DROP SEQUENCE ${table}_fence; DROP FUNCTION ${table}_next_token`);
  await feature.use();
  expect(feature.warnings).toEqual([recreated(`${table}_waiter`)]);
});

describe.each(STORES)('the store for %j', (variant) => {
  it('creates closed objects, and restores each of them with a warning after a drop', async () => {
    const feature = await started(variant, 'migrator');
    const created = await objects();
    await expectClosed();
    const expected: unknown[] = [];
    for (const { kind, name } of created.filter((each) => !each.name.endsWith('_seq'))) {
      await migrate(`DROP ${kind} ${name}`);
      await feature.use();
      expect(await objects()).toHaveLength(created.length);
      expected.push(recreated(/(\w+)(\(.*)?$/.exec(name)![1]!));
      expect(feature.warnings).toEqual(expected);
      await expectClosed();
    }
  });

  it('refuses calls after the drop of its table outside development and tests', async () => {
    inProduction(cleanUps);
    await expectDropRefused(
      (options) => started(variant, 'migrator', options),
      () => migrate(`DROP TABLE ${table}`),
    );
  });

  it('reports a drop as an outage with createTable: false, until the advised command is run', async () => {
    await runSchema({ ...variant, grantTo: 'app' });
    const feature = await started(variant, 'app', { createTable: false });
    const [first] = await objects();
    await migrate(`DROP ${first!.kind} ${first!.name}`);
    const error = await failureOf(feature.use());
    expect(error).toMatchObject({ code: LockErrorCode.Store, retryable: false });
    await migrate(await printedSchema(...advisedArguments(error)));
    await feature.use();
  });

  it('starts in several processes that all find its objects missing', async () => {
    const blocker = await connect('migrator');
    cleanUps.push(() => blocker.end());
    await blocker.query("BEGIN; SELECT pg_advisory_xact_lock(hashtext('nestjs-distributed-lock schema'))");
    const starts = Promise.all([1, 2, 3].map(() => started(variant, 'migrator')));
    await until(async () => (await backend.query('SELECT FROM pg_locks WHERE NOT granted')).length === 3);
    await blocker.query('COMMIT');
    await starts;
  });
});

it.each(STORES)('the store for %j grants nothing once row-level security is enabled under it', async (variant) => {
  await runSchema({ ...variant, grantTo: 'app' });
  const feature = await started(variant, 'app');
  await onEachTable('ENABLE ROW LEVEL SECURITY');
  await expect(feature.use()).rejects.toMatchObject({
    code: LockErrorCode.Store,
    message: expect.stringContaining('DISABLE ROW LEVEL SECURITY'),
  });
});

it('records are found in a later schema of the search_path, and keep it', async () => {
  await runSchema({ feature: 'records' });
  await migrate(`CREATE SCHEMA ${table}_first`);
  const connection = { connectionString: urlOf('migrator'), options: `-c search_path=${table}_first,public` };
  const feature = records(postgresRecords({ ...TIMEOUTS, connection, table }));
  cleanUps.push(() => feature.close());
  await feature.start();
  await migrate(`DROP TABLE ${table}`);
  await feature.use();
  expect(await objects()).toMatchObject([{ name: table }]);
});

if (hasServer('pgbouncer')) {
  it('records create and restore their table behind transaction pooling', async () => {
    const bouncer = await PgBouncer.start({ target: backend.directUrl, mode: 'transaction' });
    const feature = records(postgresRecords({ ...TIMEOUTS, connection: bouncer.url, table }));
    cleanUps.push(
      () => bouncer.stop(),
      () => feature.close(),
    );
    await feature.start();
    await feature.use();
    await backend.query(`DROP TABLE ${table}`);
    await Promise.all([1, 2, 3].map(() => feature.use()));
  });
}

it('a password function is called for each new connection, so that the password can change', async () => {
  await backend.query(`CREATE ROLE ${table} LOGIN PASSWORD 'first'`);
  await runSchema({ feature: 'records', grantTo: table });
  let current = 'first';
  const { host, port, database, ssl } = new pg.Client(urlOf(table));
  const connection = { host, port, database, ssl, user: table, password: async () => current };
  const feature = records(postgresRecords({ ...TIMEOUTS, connection, table }));
  cleanUps.push(() => feature.close());
  await feature.start();
  await backend.query(`ALTER ROLE ${table} PASSWORD '${(current = 'second')}'`);
  // The store has one connection so far.
  const sessions = async () => (await backend.query('SELECT FROM pg_stat_activity WHERE usename = $1', [table])).length;
  const before = await sessions();
  await Promise.all([1, 2, 3, 4].map(() => feature.use()));
  // The first connection can serve all four calls while the others are still logging in.
  await until(async () => (await sessions()) > before);
});

import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { postgresRecords, postgresSchema, postgresStore } from '../../../../lib/stores/sql/postgres/index.js';
import { lockInTransaction, onceInTransaction } from '../../../../lib/transaction/index.js';
import { PostgresServer } from '../../../../tools/servers/postgres-server.js';
import { storeOpener, useCleanUps } from '../../../support/clean-ups.js';
import { take } from '../../../support/stores/requests.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { expectLocksOfAnyText, expectRecordsOfAnyText, TEXTS } from '../sql/sql-text.js';

const server = await PostgresServer.start();
afterAll(() => server.stop());
const cleanUps = useCleanUps();
const open = storeOpener(cleanUps);

describe.each([
  ['UTF8', 'é订\\'],
  ['SQL_ASCII', 'é订\\'],
  ['LATIN1', 'é\\u8ba2\\u005c'],
  ['WIN1252', 'é\\u8ba2\\u005c'],
  ['EUC_KR', '\\u00e9\\u8ba2\\u005c'],
])('a database with the encoding %s', (encoding, stored) => {
  const options = { ...TIMEOUTS, connection: server.url.replace(/postgres$/, encoding) };
  beforeAll(() => server.query(`CREATE DATABASE "${encoding}" ENCODING '${encoding}' TEMPLATE template0`));

  async function connect(): Promise<pg.Client> {
    const client = new pg.Client(options.connection);
    await client.connect();
    cleanUps.push(() => client.end());
    return client;
  }

  it('keeps locks with any key and label', async () => {
    await expectLocksOfAnyText(await open(postgresStore(options)), await open(postgresStore(options)));
  });

  it('keeps records with any key and content', async () => {
    await expectRecordsOfAnyText(await open(postgresRecords(options)));
  });

  it(`shows a key in its table as ${stored}`, async () => {
    const { owner } = await take(await open(postgresStore(options)), 'é订\\');

    const { rows } = await (await connect()).query('SELECT key FROM distributed_lock WHERE owner = $1', [owner]);

    expect(rows).toEqual([{ key: stored }]);
  });

  it.each(['advisory', 'row'] as const)('locks any key in a transaction, in the mode %s', async (mode) => {
    const [first, second] = [await connect(), await connect()];
    await first.query(postgresSchema({ feature: 'transaction' }).join(';'));
    for (const tx of [first, second]) await tx.query('BEGIN');
    for (const key of TEXTS) {
      await lockInTransaction(first, key, { mode });
      await expect(lockInTransaction(second, key, { mode, wait: 0 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
    }
  });

  it('runs a callback once in a transaction, for any key and result', async () => {
    const tx = await connect();
    await tx.query(postgresSchema({ feature: 'once' }).join(';'));
    await tx.query('BEGIN');
    for (const text of TEXTS) {
      await onceInTransaction(tx, text, () => text);
      expect(await onceInTransaction(tx, text, () => 'again')).toEqual({ first: false, result: text });
    }
  });
});

it('a character that cannot be converted is no outage, and the error names the encoding', async () => {
  await server.query("CREATE DATABASE western ENCODING 'WIN1252' TEMPLATE template0");
  const connection = server.url.replace(/postgres$/, 'western');

  await expect(open(postgresStore({ ...TIMEOUTS, connection, schema: '锁' }))).rejects.toMatchObject({
    retryable: false,
    message: expect.stringContaining('WIN1252'),
  });
});

import { afterAll, describe, expect, test } from '@jest/globals';
import pg from 'pg';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import { mysqlStore } from '../../../../lib/stores/sql/mysql/index.js';
import {
  postgresRecords,
  postgresStore,
  type PostgresRecordsOptions,
} from '../../../../lib/stores/sql/postgres/index.js';
import { MysqlServer, onMysql } from '../../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../../tools/servers/postgres-server.js';
import { storeOpener, useCleanUps } from '../../../support/clean-ups.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';

const WITHOUT_TLS = { args: [onMysql ? '--tls-version=' : '--skip-ssl'] };
const [postgres, mysql] = await Promise.all([PostgresServer.start(), MysqlServer.start(WITHOUT_TLS)]);
afterAll(() => Promise.all([postgres.stop(), mysql.stop()]));
await postgres.query('CREATE SCHEMA other');
const open = storeOpener(useCleanUps());

test.each([
  'ssl-mode=REQUIRED',
  'sslMode=VERIFY_IDENTITY',
  'SSLMODE=prefer',
  'useSSL=true',
  'requireSSL=true',
  'tls=true',
  'ssl=1',
  'sslaccept=strict',
  'sslaccept=accept_invalid_certs',
  'ssl-ca=package.json',
  'channel_binding=require',
])('?%s never connects to a server without TLS', async (query) => {
  await expect(open(postgresStore({ ...TIMEOUTS, connection: `${postgres.url}?${query}` }))).rejects.toThrow(
    'does not support SSL',
  );
  await expect(open(mysqlStore({ ...TIMEOUTS, connection: `${mysql.url}?${query}` }))).rejects.toThrow(
    'does not support secure connection',
  );
});

describe.each([postgresStore, postgresRecords])('%p', (create) => {
  const schemaOf = async (options: PostgresRecordsOptions) =>
    /table "(\w+)"/.exec((await open(create({ ...TIMEOUTS, ...options }))).description!)?.[1];

  test.each(['schema=other', 'currentSchema=other,public', 'search_path=%22$user%22,other', 'Schema=other'])(
    'refuses ?%s until the option says which schema is meant',
    async (query) => {
      const url = `${postgres.url}?${query}`;
      const sources = [
        { connection: url },
        { connection: { connectionString: url } },
        { pool: new pg.Pool({ connectionString: url }) },
      ];
      for (const source of sources) {
        await expect(schemaOf(source)).rejects.toMatchObject({
          code: LockErrorCode.Options,
          message: expect.stringMatching(/schema: 'public' .* keeps the locks .* With schema: 'other'/),
        });
        for (const schema of ['public', 'other']) expect(await schemaOf({ ...source, schema })).toBe(schema);
      }
    },
  );

  test.each([
    ['schema=public&connection_limit=1', 'public'],
    ['schema=other&options=-csearch_path%3Dother', 'other'],
  ])('needs no option for ?%s', async (query, schema) => {
    expect(await schemaOf({ connection: `${postgres.url}?${query}` })).toBe(schema);
  });
});

import { readFileSync } from 'node:fs';
import { inspect } from 'node:util';
import { describe, expect, test } from '@jest/globals';
import mysql from 'mysql2';
import pg from 'pg';
import { readMysqlOptions } from '../../../../lib/stores/sql/mysql/mysql-options.js';
import { optionsOf } from '../../../../lib/stores/sql/mysql/mysql2-internals.js';
import { readPostgresOptions } from '../../../../lib/stores/sql/postgres/postgres-options.js';

const POSTGRES = 'postgres://app:hunter2@db/shop';
const MYSQL = 'mysql://app:hunter2@db/shop';
const FILE = 'package.json';
const content = readFileSync(FILE, 'utf8');

/** Returns the settings that each driver has parsed. Neither connects. */
const ofPg = (connection: string | object): object => new pg.Client(readPostgresOptions({ connection }).source.config);
function ofMysql2(connection: string | object): object | undefined {
  const pool = mysql.createPool({ ...readMysqlOptions({ connection }).source.config });
  pool.end();
  return optionsOf(pool);
}
const sslOf = (settings: object | undefined): unknown => (settings as { ssl: unknown }).ssl;

function refusal(read: () => unknown): string {
  try {
    read();
  } catch (error) {
    expect(error).toMatchObject({ code: 'LOCK_OPTIONS' });
    expect(inspect(error, { depth: 20 })).not.toContain('hunter2');
    return (error as Error).message;
  }
  return 'accepted';
}

describe('a PostgreSQL URL', () => {
  test.each([
    ['schema=public&connection_limit=5&pool_timeout=10&connect_timeout=5&pgbouncer=true&statement_cache_size=0', false],
    ['sslmode=disable&max_idle_connection_lifetime=0&single_use_connections=true&socket_timeout=0', false],
    ['ApplicationName=shop&prepareThreshold=0&target_session_attrs=read-write&gssencmode=disable', false],
    ['ssl=false', false],
    ['sslmode=DISABLE&sslrootcert=/missing', false],
    ['sslmode=require&channel_binding=require&options=endpoint%3Dep-1', {}],
    ['sslmode=verify-full&supa=base-pooler.x&workaround=supabase-pooler.vercel&pool=true', {}],
    ['sslmode=verify-full&sslrootcert=system&sslnegotiation=direct', {}],
    ['SSLMODE=Verify_Full', {}],
    ['ssl=true', true],
    ['ssl=no-verify', { rejectUnauthorized: false }],
    ['sslmode=require&sslaccept=accept_invalid_certs', { rejectUnauthorized: false }],
    ['sslmode=require&uselibpqcompat=true', { rejectUnauthorized: false }],
    ['sslmode=require&uselibpqcompat=true&channel_binding=require', {}],
    [`sslaccept=strict&sslcert=${FILE}`, { ca: content }],
  ])('with ?%s connects with the TLS that it asks for', (query, ssl) => {
    expect(sslOf(ofPg(`${POSTGRES}?${query}`))).toEqual(ssl);
  });

  test('keeps what pg reads, and turns channel binding on', () => {
    expect(ofPg(`${POSTGRES}?host=/run/pg&port=6432&user=me%40server&channel_binding=prefer`)).toMatchObject({
      ...{ host: '/run/pg', port: 6432, user: 'me@server', database: 'shop' },
      enableChannelBinding: true,
    });
  });

  test.each(['sslmode=require', 'sslmode=verify-full&sslnegotiation=direct'])(
    'with ?%s keeps the CA of the option ssl, which cannot weaken it',
    (query) => {
      const ssl = { ca: 'ca', rejectUnauthorized: false };
      expect(sslOf(ofPg({ connectionString: `${POSTGRES}?${query}`, ssl }))).toEqual({
        ca: 'ca',
        rejectUnauthorized: true,
      });
    },
  );

  test.each([
    ['dbname=other', /the parameter dbname, which pg would ignore.*before the '\?'.*Changing the store/],
    ['hostaddr=10.0.0.1', /parameter hostaddr/],
    ['socket=/run/pg', /parameter socket/],
    [
      'HOST=other',
      /parameter HOST, which pg would ignore\. Remove it .* which keeps .* write it as host\. Another server/,
    ],
    ['target_session_attrs=standby', /parameter target_session_attrs/],
    ['gssencmode=require', /parameter gssencmode/],
    ['sslmode=disable&channel_binding=require', /TLS off with sslmode, and asks for it with channel_binding/],
  ])('with ?%s is refused', (query, message) => {
    expect(refusal(() => ofPg(`${POSTGRES}?${query}`))).toMatch(message);
  });
});

describe('a MySQL URL', () => {
  const [encrypts, checksCa] = [{ rejectUnauthorized: false }, { rejectUnauthorized: true }];
  const checksHost = { ...checksCa, verifyIdentity: true };

  test.each([
    ['reconnect=true&connection_limit=5&pool_timeout=10&schema=public&charset=utf8mb4', false],
    ['useSSL=false&verifyServerCertificate=false&useUnicode=true&serverTimezone=UTC&cachePrepStmts=true', false],
    ['ssl-mode=DISABLED', false],
    ['ssl-mode=REQUIRED', encrypts],
    ['sslMode=PREFERRED', encrypts],
    ['useSSL=true&requireSSL=false', encrypts],
    ['useSSL=true&verifyServerCertificate=true', checksCa],
    ['ssl={"rejectUnauthorized":true}', checksCa],
    ['ssl={"rejectUnauthorized":false}', encrypts],
    ['ssl={"rejectUnauthorized":false}&sslaccept=strict', checksHost],
    ['ssl_mode=VERIFY_IDENTITY', checksHost],
    ['tls=true', checksHost],
    [`ssl-mode=REQUIRED&ssl-ca=${FILE}`, { ...checksCa, ca: content }],
    [`sslaccept=strict&sslcert=${FILE}`, { ...checksHost, ca: content }],
    ['ssl=Amazon RDS&ssl-mode=REQUIRED', { ...checksCa, ca: expect.any(Array) }],
  ])('with ?%s connects with the TLS that it asks for', (query, ssl) => {
    expect(sslOf(ofMysql2(`${MYSQL}?${query}`))).toEqual(ssl);
  });

  test.each([
    ['ssl-mode=REQUIRED', { ca: 'ca' }, { ...checksCa, ca: 'ca' }],
    ['ssl-mode=REQUIRED', false, encrypts],
    ['ssl-mode=VERIFY_IDENTITY', encrypts, checksHost],
    ['ssl={"rejectUnauthorized":true}', encrypts, checksCa],
  ])('with ?%s is not weakened by ssl: %j', (query, ssl, expected) => {
    expect(sslOf(ofMysql2({ uri: `${MYSQL}?${query}`, ssl }))).toEqual(expected);
  });

  test.each([
    'socket=/run/my.sock',
    'socket=(/run/my.sock)',
    'unix_socket=/run/my.sock',
    'socketPath=%2Frun%2Fmy.sock',
  ])('with ?%s connects to the socket', (query) =>
    expect(ofMysql2(`${MYSQL}?${query}`)).toMatchObject({ socketPath: '/run/my.sock' }),
  );

  test.each([
    ['host=/cloudsql/shop', /parameter host, which mysql2 would ignore/],
    ['ssl-ca=/missing.pem', /a file in ssl-ca that cannot be read \(ENOENT\)/],
    ['database=other', /parameter database/],
    ['schema=other', /parameter schema/],
    ['password=hunter2', /parameter password/],
    ['ssl=Amazon RDS&ssl-mode=VERIFY_IDENTITY', /a profile in ssl/],
  ])('with ?%s is refused', (query, message) => {
    expect(refusal(() => ofMysql2(`${MYSQL}?${query}`))).toMatch(message);
  });
});

describe.each([
  ['PostgreSQL', POSTGRES, 'connectionString', ofPg],
  ['MySQL', MYSQL, 'uri', ofMysql2],
])('on %s', (_, url, option, read) => {
  test.each([
    ['?sslidentity=client.p12&sslpassword=hunter2', /parameter sslidentity/],
    ['?sslmode=', /unknown value for sslmode/],
    ['?sslaccept=hunter2', /unknown value for sslaccept/],
    ['?sslmode=require&ssl=false', /turns TLS off with ssl, and asks for it with sslmode/],
    ['?sslkey=-----BEGIN+PRIVATE+KEY-----hunter2', /PEM text in sslkey/],
    ['?pool_timeout=5?sslmode=require', /misplaced parameter/],
    [';user=app;password=hunter2', /misplaced parameter/],
    ['?pool_timeout=5#&sslmode=require', /has a '#'/],
    ['?pool_timeout=5&amp;sslmode=require', /misplaced parameter/],
    ['?pool_password=a&hunter2=b', /a parameter at position 2/],
    ['?hunter2', /a parameter at position 1/],
  ])('%s is refused, also inside the options of the driver', (end, message) => {
    expect(refusal(() => read(url + end))).toMatch(message);
    expect(refusal(() => read({ [option]: url + end }))).toMatch(message);
  });

  test.each([
    [{ host: 'db', sslmode: 'require' }, /would ignore connection\.sslmode/],
    [{ host: 'db', database: url }, /contains credentials/],
    [{ host: 'db', database: 'user=app password=hunter2' }, /contains credentials/],
  ])('%j is refused', (connection, message) => {
    expect(refusal(() => read(connection))).toMatch(message);
  });
});

test('a pool whose URL lacks its protocol is refused, because its database would show the password', () => {
  const url = 'app:xhunter2@db/shop';
  const pool = mysql.createPool({ uri: url });
  pool.end();
  expect(refusal(() => readMysqlOptions({ pool }))).toMatch(/contains credentials/);
  expect(refusal(() => readPostgresOptions({ pool: new pg.Pool({ connectionString: url }) }))).toMatch(
    /contains credentials/,
  );
});

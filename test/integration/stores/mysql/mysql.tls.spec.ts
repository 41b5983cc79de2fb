import tls from 'node:tls';
import { afterAll, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import knex from 'knex';
import mysql from 'mysql2/promise';
import { Sequelize } from 'sequelize';
import { DataSource } from 'typeorm';
import { mysqlRecords, mysqlStore } from '../../../../lib/stores/sql/mysql/index.js';
import { MysqlServer } from '../../../../tools/servers/mysql-server.js';
import { storeOpener, useCleanUps } from '../../../support/clean-ups.js';
import { mikroOrmWithTls } from '../../../support/orms/owners.mjs';
import { PATIENT, rotationCase, tlsCases, trusting, useCertificate, type TlsSettings } from '../tls-cases.js';

const certificate = await useCertificate();
const server = await MysqlServer.start({
  args: [`--ssl-cert=${certificate.cert}`, `--ssl-key=${certificate.key}`, `--ssl-ca=${certificate.cert}`],
});
afterAll(() => server.stop());
const cleanUps = useCleanUps();

beforeAll(async () => {
  const admin = await mysql.createConnection({ uri: server.url, multipleStatements: true });
  await admin
    .query(
      "CREATE USER app IDENTIFIED BY 'secret' REQUIRE X509; GRANT ALL ON test.* TO app;" +
        "CREATE USER hosted IDENTIFIED BY 'secret' REQUIRE SSL; GRANT ALL ON test.* TO hosted",
    )
    .finally(() => admin.end());
});

const addressOf = (host: string) => ({ host, port: server.port, user: 'app', password: 'secret', database: 'test' });
const urlOf = (host: string, protocol = 'mysql') => `${protocol}://app:secret@${host}:${server.port}/test`;
/** mysql2 checks the host name only on request. */
const verifying = (ssl: TlsSettings) => ({ ...ssl, verifyIdentity: true });
const optionsOf = (host: string, ssl: TlsSettings) => ({ ...addressOf(host), ssl: verifying(ssl) });
const onMariadb = (host: string, ssl: object | true) =>
  mysqlStore({ pool: new Sequelize(urlOf(host, 'mariadb'), { dialectOptions: { ssl } }), ...PATIENT });

tlsCases(certificate, {
  connectsInBackground: true,
  withSettings: {
    'a URL': (host, ssl) =>
      mysqlStore({
        connection: `${urlOf(host)}?ssl=${encodeURIComponent(JSON.stringify(verifying(ssl)))}`,
        ...PATIENT,
      }),
    'a URL of the MySQL client': (host, { ca }) => {
      const files = `ssl-cert=${certificate.cert}&ssl-key=${certificate.key}${ca ? `&ssl-ca=${certificate.cert}` : ''}`;
      return mysqlStore({ connection: `${urlOf(host)}?ssl-mode=VERIFY_IDENTITY&${files}`, ...PATIENT });
    },
    "the options of mysql2, beside Prisma's sslaccept": (host, ssl) =>
      mysqlStore({ connection: { uri: `${urlOf(host)}?sslaccept=strict`, ssl }, ...PATIENT }),
    'the options of mysql2': (host, ssl) =>
      mysqlStore({ connection: { uri: urlOf(host), ssl: verifying(ssl) }, ...PATIENT }),
    'a pool': (host, ssl) => mysqlStore({ pool: mysql.createPool(optionsOf(host, ssl)), ...PATIENT }),
    Knex: (host, ssl) => mysqlStore({ pool: knex({ client: 'mysql2', connection: optionsOf(host, ssl) }), ...PATIENT }),
    'Knex on mariadb': (host, ssl) =>
      mysqlStore({ pool: knex({ client: 'mariadb', connection: optionsOf(host, ssl) }), ...PATIENT }),
    Sequelize: (host, ssl) =>
      mysqlStore({ pool: new Sequelize(urlOf(host), { dialectOptions: { ssl: verifying(ssl) } }), ...PATIENT }),
    'Sequelize on mariadb': (host, ssl) => onMariadb(host, verifying(ssl)),
    MikroORM: (host, ssl) => mysqlStore({ pool: mikroOrmWithTls.mysql(urlOf(host), verifying(ssl)), ...PATIENT }),
    'records with options': (host, ssl) => mysqlRecords({ connection: optionsOf(host, ssl), ...PATIENT }),
    'records with a pool': (host, ssl) => mysqlRecords({ pool: mysql.createPool(optionsOf(host, ssl)), ...PATIENT }),
  },
  withDefaults: {
    'ssl: {}': (host) => mysqlStore({ connection: { uri: urlOf(host), ssl: {} }, ...PATIENT }),
    '?ssl=true': (host) => mysqlStore({ connection: `${urlOf(host)}?ssl=true`, ...PATIENT }),
    '?sslMode=VERIFY_CA': (host) => mysqlStore({ connection: `${urlOf(host)}?sslMode=VERIFY_CA`, ...PATIENT }),
    'ssl: true on mariadb': (host) => onMariadb(host, true),
  },
});

it.each(['ssl-mode=REQUIRED', 'useSSL=true', 'sslaccept=accept_invalid_certs', 'tls=skip-verify'])(
  '?%s encrypts, and accepts a private CA',
  async (query) => {
    const store = mysqlStore({ connection: `${urlOf('localhost').replace('app', 'hosted')}?${query}`, ...PATIENT });
    await expect(storeOpener(cleanUps)(store)).resolves.toBe(store);
  },
);

describe('a library on mariadb, whose server has a certificate of a public authority,', () => {
  const { ca, ...client } = trusting(certificate);
  const open = (host: string, ssl = {}) => storeOpener(cleanUps)(onMariadb(host, { ...client, ...ssl }));

  beforeEach(() => {
    const { createSecureContext } = tls;
    const spies = [
      jest.spyOn(tls, 'createSecureContext').mockImplementation((options) => createSecureContext({ ...options, ca })),
      jest.spyOn(tls, 'checkServerIdentity').mockReturnValue(new Error('not a name of the certificate')),
    ];
    cleanUps.push(() => spies.forEach((spy) => spy.mockRestore()));
  });

  it('has its host name checked, as by its own driver', async () => {
    await expect(open('localhost')).rejects.toThrow('not a name of the certificate');
  });

  it.each([
    ['an IP address, which mysql2 would compare as localhost', '127.0.0.1', {}],
    ['a ca of its own', 'localhost', { ca }],
    ['its own checkServerIdentity', 'localhost', { checkServerIdentity: () => undefined }],
    ['a servername', 'localhost', { servername: 'db' }],
    ['verifyIdentity: false', 'localhost', { verifyIdentity: false }],
    ['rejectUnauthorized: false', 'localhost', { rejectUnauthorized: false }],
  ])('is not refused for another name if it has %s', async (_, host, ssl) => {
    await expect(open(host, ssl)).resolves.toBeDefined();
  });
});

it('opens with the TLS settings of a DataSource of TypeORM', async () => {
  const pool = await new DataSource({
    type: 'mysql',
    url: urlOf('localhost'),
    ssl: trusting(certificate),
  }).initialize();
  cleanUps.push(() => pool.destroy());
  const store = mysqlStore({ pool, ...PATIENT });
  await expect(storeOpener(cleanUps)(store)).resolves.toBe(store);
});

it('opens with a client key that a library on mariadb has hidden from logs', async () => {
  const ssl = Object.defineProperty(trusting(certificate), 'key', { enumerable: false });
  const store = onMariadb('localhost', ssl);
  await expect(storeOpener(cleanUps)(store)).resolves.toBe(store);
});

rotationCase(certificate, () => server.restart(), {
  MySQL: [urlOf('localhost')],
  'MySQL records': [urlOf('localhost')],
});

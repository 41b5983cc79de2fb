import tls from 'node:tls';
import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import knex from 'knex';
import mysql from 'mysql2/promise';
import { Sequelize } from 'sequelize';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { storeOpener, useCleanUps } from '../../support/clean-ups.js';
import { PATIENT, tlsCases, trusting, useCertificate, type TlsSettings } from './tls-cases.js';

const certificate = await useCertificate();
const server = await MysqlServer.start({
  args: [`--ssl-cert=${certificate.cert}`, `--ssl-key=${certificate.key}`, `--ssl-ca=${certificate.cert}`],
});
afterAll(() => server.stop());
const cleanUps = useCleanUps();

beforeAll(async () => {
  const admin = await mysql.createConnection({ uri: server.url, multipleStatements: true });
  await admin
    .query("CREATE USER app IDENTIFIED BY 'secret' REQUIRE X509; GRANT ALL ON test.* TO app")
    .finally(() => admin.end());
});

const addressOf = (host: string) => ({ host, port: server.port, user: 'app', password: 'secret', database: 'test' });
const urlOf = (host: string, protocol = 'mysql') => `${protocol}://app:secret@${host}:${server.port}/test`;
/** Unlike the package mariadb, mysql2 checks the host name only on request. */
const verifying = (ssl: TlsSettings) => ({ ...ssl, verifyIdentity: true });
const optionsOf = (host: string, ssl: TlsSettings) => ({ ...addressOf(host), ssl: verifying(ssl) });
const onMariadb = (host: string, ssl: object | true) =>
  mysqlStore({ pool: new Sequelize(urlOf(host, 'mariadb'), { dialectOptions: { ssl } }), ...PATIENT });

tlsCases(certificate, {
  withSettings: {
    'a URL': (host, ssl) =>
      mysqlStore({
        connection: `${urlOf(host)}?ssl=${encodeURIComponent(JSON.stringify(verifying(ssl)))}`,
        ...PATIENT,
      }),
    'the options of mysql2': (host, ssl) =>
      mysqlStore({ connection: { uri: urlOf(host), ssl: verifying(ssl) }, ...PATIENT }),
    'a pool': (host, ssl) => mysqlStore({ pool: mysql.createPool(optionsOf(host, ssl)), ...PATIENT }),
    Knex: (host, ssl) => mysqlStore({ pool: knex({ client: 'mysql2', connection: optionsOf(host, ssl) }), ...PATIENT }),
    'Knex on mariadb': (host, ssl) =>
      mysqlStore({ pool: knex({ client: 'mariadb', connection: { ...addressOf(host), ssl } }), ...PATIENT }),
    Sequelize: (host, ssl) =>
      mysqlStore({ pool: new Sequelize(urlOf(host), { dialectOptions: { ssl: verifying(ssl) } }), ...PATIENT }),
    'Sequelize on mariadb': onMariadb,
    'records with options': (host, ssl) => mysqlRecords({ connection: optionsOf(host, ssl), ...PATIENT }),
    'records with a pool': (host, ssl) => mysqlRecords({ pool: mysql.createPool(optionsOf(host, ssl)), ...PATIENT }),
  },
  withDefaults: {
    'ssl: {}': (host) => mysqlStore({ connection: { uri: urlOf(host), ssl: {} }, ...PATIENT }),
    'ssl: true on mariadb': (host) => onMariadb(host, true),
  },
});

it.each([
  ['its own checkServerIdentity', { checkServerIdentity: () => undefined }],
  ['a servername', { servername: 'localhost' }],
  ['rejectUnauthorized: false', { rejectUnauthorized: false }],
])('opens under another host name if a library on mariadb has %s', async (_, options) => {
  const store = onMariadb('127.1', { ...trusting(certificate), ...options });
  await expect(storeOpener(cleanUps)(store)).resolves.toBe(store);
});

it('opens if a library on mariadb has an IP address, which mysql2 would compare as localhost', async () => {
  // The certificate of this server happens to name localhost.
  const check = jest.spyOn(tls, 'checkServerIdentity').mockReturnValue(new Error('not a name of the certificate'));
  cleanUps.push(() => check.mockRestore());
  const store = onMariadb('127.0.0.1', trusting(certificate));
  await expect(storeOpener(cleanUps)(store)).resolves.toBe(store);
});

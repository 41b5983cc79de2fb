import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from '@jest/globals';
import knex from 'knex';
import pg from 'pg';
import { Sequelize } from 'sequelize';
import { DataSource } from 'typeorm';
import { postgresRecords, postgresStore } from '../../../../lib/stores/sql/postgres/index.js';
import { PostgresServer } from '../../../../tools/servers/postgres-server.js';
import { storeOpener, useCleanUps } from '../../../support/clean-ups.js';
import { mikroOrmWithTls } from '../../../support/orms/owners.mjs';
import { serverCertificate } from '../../../support/stores/hosted-sql.js';
import { NEVER, take } from '../../../support/stores/requests.js';
import { PATIENT, rotationCase, tlsCases, trusting } from '../tls-cases.js';

const certificate = await serverCertificate();
const rules = join(certificate.folder, 'pg_hba.conf');
writeFileSync(rules, 'hostssl all all 127.0.0.1/32 trust clientcert=verify-ca\n');
const server = await PostgresServer.start({
  ssl: 'on',
  ssl_cert_file: certificate.cert,
  ssl_key_file: certificate.key,
  ssl_ca_file: certificate.cert,
  hba_file: rules,
});
afterAll(async () => {
  await server.stop();
  rmSync(certificate.folder, { recursive: true });
});
const cleanUps = useCleanUps();

const urlOf = (host: string) => server.url.replace('127.0.0.1', host);
const optionsOf = <Ssl>(host: string, ssl: Ssl) => ({ host, port: server.port, user: 'postgres', ssl });

tlsCases(certificate, {
  connectsInBackground: true,
  withSettings: {
    'a URL': (host, { ca }) => {
      const files = {
        sslcert: certificate.cert,
        sslkey: certificate.key,
        ...(ca && { sslrootcert: certificate.cert }),
      };
      const query = new URLSearchParams({ sslmode: 'verify-full', ...files }).toString();
      return postgresStore({ connection: `${urlOf(host)}?${query}`, ...PATIENT });
    },
    'the options of pg': (host, ssl) =>
      postgresStore({ connection: { connectionString: urlOf(host), ssl }, ...PATIENT }),
    'the options of pg, beside sslmode=require': (host, ssl) =>
      postgresStore({ connection: { connectionString: `${urlOf(host)}?sslmode=require`, ssl }, ...PATIENT }),
    'a pool': (host, ssl) => postgresStore({ pool: new pg.Pool(optionsOf(host, ssl)), ...PATIENT }),
    Knex: (host, ssl) => postgresStore({ pool: knex({ client: 'pg', connection: optionsOf(host, ssl) }), ...PATIENT }),
    Sequelize: (host, ssl) =>
      postgresStore({ pool: new Sequelize(urlOf(host), { dialectOptions: { ssl } }), ...PATIENT }),
    MikroORM: (host, ssl) => postgresStore({ pool: mikroOrmWithTls.postgres(urlOf(host), ssl), ...PATIENT }),
    'records with options': (host, ssl) => postgresRecords({ connection: optionsOf(host, ssl), ...PATIENT }),
    'records with a pool': (host, ssl) => postgresRecords({ pool: new pg.Pool(optionsOf(host, ssl)), ...PATIENT }),
  },
  withDefaults: {
    'ssl: true': (host) => postgresStore({ connection: optionsOf(host, true), ...PATIENT }),
    'ssl: true in a pool': (host) => postgresStore({ pool: new pg.Pool(optionsOf(host, true)), ...PATIENT }),
    'ssl: true for records': (host) => postgresRecords({ connection: optionsOf(host, true), ...PATIENT }),
    ...Object.fromEntries(
      [
        'sslMode=REQUIRE',
        'ssl=require',
        'tls=true',
        'sslaccept=strict',
        'channel_binding=require',
        'sslrootcert=system',
      ].map((query) => [
        `?${query}`,
        (host: string) => postgresStore({ connection: `${urlOf(host)}?${query}`, ...PATIENT }),
      ]),
    ),
    '?ssl=true': (host) => postgresStore({ connection: `${urlOf(host)}?ssl=true`, ...PATIENT }),
    '?sslmode=verify-full': (host) => postgresStore({ connection: `${urlOf(host)}?sslmode=verify-full`, ...PATIENT }),
  },
});

it('the listener has the TLS settings of the pool', async () => {
  const options = () => optionsOf('localhost', trusting(certificate));
  const store = await storeOpener(cleanUps)(postgresStore({ pool: new pg.Pool(options()), ...PATIENT }));
  const observer = new pg.Client(options());
  cleanUps.push(() => observer.end());
  await observer.connect();
  await observer.query('LISTEN distributed_lock');
  // The store sends itself a test notification once it listens.
  const listens = once(observer, 'notification');
  const hold = await take(store, 'key', { ttl: NEVER });
  const waiting = take(store, 'key', { wait: true });
  await listens;
  await hold.release();
  expect(await (await waiting).release()).toBe(true);
});

it('opens with the TLS settings of a DataSource of TypeORM', async () => {
  const pool = await new DataSource({
    type: 'postgres',
    url: urlOf('localhost'),
    ssl: trusting(certificate),
  }).initialize();
  cleanUps.push(() => pool.destroy());
  const store = postgresStore({ pool, ...PATIENT });
  await expect(storeOpener(cleanUps)(store)).resolves.toBe(store);
});

rotationCase(certificate, () => server.restart(), { PostgreSQL: [server.url], 'PostgreSQL records': [server.url] });

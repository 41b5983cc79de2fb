import { afterAll, beforeAll } from '@jest/globals';
import mysql from 'mysql2/promise';
import { mysqlRecords, mysqlSchema, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { urlOf, type Address } from '../../support/orms/libraries.mjs';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { MysqlServer, onMysql } from '../../../tools/servers/mysql-server.js';
import { applicationTables, everyLibrary } from './features.js';

let server: MysqlServer;
let address: Address;

beforeAll(async () => {
  server = await MysqlServer.start();
  address = { host: '127.0.0.1', port: server.port, user: 'app', password: 'p@ss/word', database: 'shop' };
  const admin = await mysql.createConnection(server.url);
  const statements = [
    `CREATE USER app IDENTIFIED BY '${address.password}'`,
    'CREATE DATABASE shop CHARACTER SET utf8mb4',
    'GRANT ALL ON shop.* TO app',
    'USE shop',
    ...mysqlSchema({ feature: 'transaction' }),
    ...mysqlSchema({ feature: 'once' }),
    ...applicationTables('BLOB'),
  ];
  for (const text of statements) await admin.query(text);
  await admin.end();
  // Lets MySQL cache the password. Until then, mysql2 refuses to log in without TLS or this option.
  await (await mysql.createConnection({ ...address, allowPublicKeyRetrieval: true })).end();
}, 90_000);
afterAll(() => server?.stop());

everyLibrary({
  dialect: 'mysql',
  address: () => address,
  direct: () => ({ connection: urlOf('mysql', address) }),
  store: (options) => mysqlStore({ ...TIMEOUTS, ...options }),
  records: (options) => mysqlRecords({ ...TIMEOUTS, ...options }),
  // MySQL cannot prepare SAVEPOINT. transaction/mysql.spec.ts tests that error.
  except: onMysql ? ['Prisma with prepared statements'] : [],
});

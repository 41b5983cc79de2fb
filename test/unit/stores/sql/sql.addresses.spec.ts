import { Socket } from 'node:net';
import { expect, jest, test } from '@jest/globals';
import mysql from 'mysql2';
import pg from 'pg';
import { mysqlStore } from '../../../../lib/stores/sql/mysql/index.js';
import { postgresStore } from '../../../../lib/stores/sql/postgres/index.js';
import { readPostgresOptions } from '../../../../lib/stores/sql/postgres/postgres-options.js';

test.each([
  ['postgres://app:hunter2@/shop?host=/cloudsql/x:y:z', '/cloudsql/x:y:z:5432/shop'],
  ['postgres://app:hunter2@%2Frun%2Fpg:6432/shop', '/run/pg:6432/shop'],
  ['socket://app:hunter2@/run/pg?db=shop', '/run/pg:5432/shop'],
  ['postgres://app:hunter2@/shop?host=/run/pg&user=me@server', '/run/pg:5432/shop'],
  ['socket:/run/pg?db=shop&user=me@server', '/run/pg:5432/shop'],
  ['/run/pg shop', '/run/pg:5432/shop'],
  ['postgres://[::1]/shop?port=6432', '[::1]:6432/shop'],
  ['postgres:///shop', 'from-env:5432/shop'],
])('messages name the server of %s as %s', (connection, address) => {
  const env = jest.replaceProperty(process, 'env', { PGHOST: 'from-env' });
  try {
    expect(readPostgresOptions({ connection }).address).toBe(address);
  } finally {
    env.restore();
  }
});

test.each([
  'postgres://app:a@/hunter2@db/shop',
  'postgres://app:a@/hunter2?b@db/shop',
  'postgres://app:a@/hunter2?b=c#d@db/shop',
  'socket://app:a@/hunter2?b@/run/pg?db=shop',
])('a password with an unescaped "@/" is not mistaken for a URL without a host: %s', (connection) => {
  expect(() => postgresStore({ connection })).toThrow('cannot be parsed');
});

test.each([
  ['pg', (stream: Socket) => postgresStore({ pool: new pg.Pool({ stream: stream as never }) })],
  ['mysql2', (stream: Socket) => mysqlStore({ pool: mysql.createPool({ stream }) })],
])('a pool of %s on a single stream is refused', (_, create) => {
  expect(() => create(new Socket())).toThrow('Pass a function that returns a new stream');
});

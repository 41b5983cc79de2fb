import { expect, it } from '@jest/globals';
import { MongoClient } from 'mongodb';
import mongoose from 'mongoose';
import { mongodbRecords, mongodbStore, type MongodbOptions } from '../../../../lib/stores/mongodb/index.js';
import { failureOf } from '../../../support/failure.js';

const url = 'mongodb://app:hunter2@db/shop';

it.each<[MongodbOptions, string]>([
  [{ url }, 'db/shop'],
  [{ url: new URL(url) }, 'db/shop'],
  [{ url: 'mongodb://app:p%40ss@a:27017,b:27018,[::1]:27019/shop?replicaSet=rs0' }, 'a:27017,b:27018,[::1]:27019/shop'],
  [{ url: 'mongodb+srv://app:hunter2@cluster.example.com/?w=1', database: 'shop' }, 'cluster.example.com/shop'],
  [{ url: 'mongodb://%2Ftmp%2Fmongodb.sock/sh%C3%B6p' }, '%2Ftmp%2Fmongodb.sock/shöp'],
  [{ url: `${url}?tlsCAFile=/ca.pem`, options: { tls: true } }, 'db/shop'],
  [{ url: 'mongodb+srv://cluster.example.com/shop?tlsCAFile=/ca.pem' }, 'cluster.example.com/shop'],
  [{ url: 'mongodb://db/admin', database: 'shop' }, 'db/shop'],
])('%j is described as %s', (options, description) => {
  expect(mongodbStore(options).description).toBe(`${description}, collection "distributed_lock"`);
});

it('the default lease outlasts a frozen primary, and is known before the store has connected', () => {
  expect([mongodbStore({ url }).defaultTtl, mongodbRecords({ url }).defaultTtl]).toEqual([60_000, 60_000]);
});

it.each<[object, string]>([
  [{ url: 'mongodb://app:hunter2@db' }, 'url names no database. Set the option database'],
  [{ url: 'mongodb://app:hunter2@db/?authSource=admin' }, 'url names no database'],
  [{ url: 'mongodb://app:hunter2@db/sh.op' }, "the database in url is 'sh.op'"],
  [{ url: 'redis://app:hunter2@db/shop' }, "url must begin with 'mongodb://' or 'mongodb+srv://'"],
  [{ url: 'app:hunter2@db/shop' }, 'url must begin with'],
  [{ url: 'mongodb://app:hunter2/x@db/shop' }, 'url cannot be parsed'],
  [{ url: 'mongodb://app:hunter2@a,b:99999/shop' }, 'url has a port above'],
  [{ url: 'mongodb://app:x@hunter2@db/shop' }, "url has a second '@'"],
  [{ url: 'mongodb://a,/shop' }, 'url has no host'],
  [
    { url: `${url}?DBNAME=other` },
    'the parameter dbName of url has no effect. Remove it, which keeps the locks and records where they are.',
  ],
  [{ url: `${url}?tlsCAFile=/ca.pem` }, 'tlsCAFile is set, but the driver would connect in plain text'],
  [{ url, options: { tlsCertificateKeyFile: '/app.pem' } }, 'tlsCertificateKeyFile is set'],
  [{ url: `${url}?w=1#x&tls=true` }, "url has a '#'"],
  [{ url: `${url}?appName=shop?tls=true` }, 'url has a misplaced parameter'],
  [{ url: 'mongodb://db;password=hunter2/shop' }, 'url has a misplaced parameter'],
  [{ uri: url }, 'Did you mean "url"?'],
  [{ url, database: '' }, "database is ''"],
  [{ url, collection: 'system.locks' }, "collection is 'system.locks'"],
  [{ url, options: { dbName: 'shop' } }, 'options.dbName has no effect. Pass it as database'],
])('%j is refused', (options, message) => {
  for (const create of [mongodbStore, mongodbRecords]) {
    expect(() => create(options as MongodbOptions)).toThrow(message);
    expect(() => create(options as MongodbOptions)).not.toThrow('hunter2');
  }
});

it.each<[string, unknown]>([
  ['a connection', mongoose.createConnection()],
  ['the module', mongoose],
  ['a client', new MongoClient(url)],
  ['a database', new MongoClient(url).db()],
])('%s of Mongoose or the driver is refused in any place, in favour of its URI', (_, client) => {
  for (const options of [client, { connection: client }, { client }, { url: client }, { url, database: client }]) {
    expect(() => mongodbStore(options as MongodbOptions)).toThrow('Pass the URI instead');
  }
});

it.each<[MongodbOptions, string]>([
  [{ url, options: { autoIndex: false } }, 'option autoindex is not supported'],
  [{ url: 'mongodb://app:hunter2:x@db/shop' }, 'the driver refuses url or options'],
  [{ url: `${url}?w=1&sslmode=require&appName=shop` }, 'the driver refuses the parameter sslmode of url'],
  [{ url: `${url}?tls=hunter2` }, 'the driver refuses the parameter tls of url'],
  [{ url: `${url}?tlsCertificateKeyFilePassword=a&hunter2=b` }, 'the driver refuses a parameter at position 2'],
])('what the driver refuses in %j is reported by open()', async (options, message) => {
  const error = await failureOf(mongodbStore(options).open());
  expect(error).toMatchObject({ code: 'LOCK_OPTIONS', message: expect.stringContaining(message) });
  expect(error.message).not.toContain('hunter2');
});

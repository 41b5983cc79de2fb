import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { importLibrary } from '../support/import-library.mjs';
import { redlockUrls, zookeeperAddress } from './connections.mjs';

const STORE_OPTIONS = {
  memory: () => ({ singleProcess: true }),
  redis: ({ redisUrl }) => ({ url: redisUrl, prefix: 'bench' }),
  redlock: (context) => ({ urls: redlockUrls(context), prefix: 'bench' }),
  postgres: ({ postgresUrl }) => ({ connection: postgresUrl }),
  mysql: ({ mysqlUrl }) => ({ connection: mysqlUrl }),
  mongodb: ({ mongodbUrl }) => ({ url: mongodbUrl }),
  sqlite: ({ sqliteFile }) => ({ filename: sqliteFile, driver: 'node:sqlite' }),
  // Debian's etcd is a version that can revoke live leases.
  etcd: ({ etcdUrl }) => ({ hosts: etcdUrl, prefix: 'bench', allowDataLoss: true }),
  zookeeper: (context) => ({ connectionString: zookeeperAddress(context), root: '/bench' }),
};

/**
 * Creates a `LockModule` on `store`.
 *
 * @param build the folder of another commit's build; the default is the working tree
 * @param moduleOptions options that differ from the defaults
 * @param storeOptions the same for the store
 */
export async function nestModule(context, { store, build, moduleOptions, storeOptions }) {
  const { LockModule } = await importLibrary('', build);
  const { [`${store}Store`]: createStore } = await importLibrary(`/${store}`, build);
  return LockModule.forRoot({
    store: createStore({ ...STORE_OPTIONS[store](context), ...storeOptions }),
    ...moduleOptions,
  });
}

/** Creates the decorator that locks a method by its parameter `id`. */
export async function lockDecorator({ build }) {
  const { DistributedLock } = await importLibrary('', build);
  return DistributedLock('order:<id>');
}

export default async function (context, contestant) {
  const { LockService } = await importLibrary('', contestant.build);
  class App {}
  Module({ imports: [await nestModule(context, contestant)] })(App);
  const app = await NestFactory.createApplicationContext(App, { logger: ['error', 'warn'], abortOnError: false });
  const locks = app.get(LockService);
  return {
    withLock: (key, body, options) => (options ? locks.withLock(key, options, body) : locks.withLock(key, body)),
    runJob: (key, options, body) => locks.runJob(key, options, body),
    isTimeout: (error) => error.code === 'LOCK_CONTENDED',
    close: () => app.close(),
  };
}

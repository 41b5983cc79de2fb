// An application under Yarn Plug'n'Play. Arguments: the build to load (`esm` or `cjs`), the scenario, and its input.
require('reflect-metadata');
const assert = require('node:assert/strict');
const { Module } = require('@nestjs/common');
const { NestFactory } = require('@nestjs/core');
const { refuseToStart, runApplication } = require('./exercise.cjs');

const [build, scenario, input] = process.argv.slice(2);
const load = async (subpath) => {
  const name = `nestjs-distributed-lock${subpath}`;
  return build === 'esm' ? import(name) : require(name);
};

const scenarios = {
  async redis(api) {
    const { redisStore } = await load('/redis');
    await runApplication({ ...api, store: redisStore({ url: input }) });
  },

  async mongodb(api) {
    const { mongodbStore } = await load('/mongodb');
    await runApplication({ ...api, store: mongodbStore({ url: input }) });
  },

  async missing(api) {
    const subpaths = ['/postgres', '/mysql', '/mongodb', '/etcd', '/zookeeper', '/sqlite', '/memory', '/opentelemetry'];
    const all = Object.assign({}, ...(await Promise.all(subpaths.map(load))));
    await refuseToStart(api, {
      'Install pg': { store: all.postgresStore({ connection: 'postgres://user@127.0.0.1:1/app' }) },
      'Install mysql2': { store: all.mysqlStore({ connection: 'mysql://user@127.0.0.1:1/app' }) },
      'Install mongodb': { store: all.mongodbStore({ url: 'mongodb://127.0.0.1:1/app' }) },
      'Install etcd3': { store: all.etcdStore({ hosts: '127.0.0.1:1' }) },
      'Install node-zookeeper-client': { store: all.zookeeperStore({ connectionString: '127.0.0.1:1' }) },
      'install better-sqlite3': { store: all.sqliteStore({ filename: 'locks.db', driver: 'better-sqlite3' }) },
      'install @opentelemetry/api': { store: all.memoryStore({ singleProcess: true }), telemetry: all.openTelemetry() },
    });
  },

  async broken(api) {
    const { redisStore } = await load('/redis');
    await refuseToStart(api, { 'ioredis could not be loaded': { store: redisStore({ url: 'redis://127.0.0.1:1' }) } });
  },
};

async function main() {
  assert.ok(process.versions.pnp);
  assert.ok(require.resolve('nestjs-distributed-lock').includes('cjs'));
  await scenarios[scenario]({ Module, NestFactory, ...(await load('')) });
}

void main();

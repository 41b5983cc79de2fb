// The major versions of Nest register filters and middleware differently, so this runs on each of them.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { Controller, Module, UseFilters } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLock, LockModule } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import { decorate } from './decorate.mjs';

async function start(metadata, configure) {
  class App {
    configure = configure;
  }
  Module({ imports: [LockModule.forRoot({ store: memoryStore({ singleProcess: true }) })], ...metadata })(App);
  const app = await NestFactory.create(App, { logger: false, abortOnError: false });
  await app.init();
  await app.close();
}

class Filter {
  async catch() {}
}
decorate(Filter, 'catch', DistributedLock('key'));
class Orders {}
Reflect.decorate([Controller(), UseFilters(Filter)], Orders);
await assert.rejects(start({ controllers: [Orders] }), /on Filter\.catch: .*exception filter/);

class Middleware {
  async use() {}
}
decorate(Middleware, 'use', DistributedLock('key'));
for (const excluded of [[], ['health']]) {
  const configure = (consumer) =>
    consumer
      .apply(Middleware)
      .exclude(...excluded)
      .forRoutes('orders');
  await assert.rejects(start({}, configure), /on Middleware\.use: .*next\(\)/);
}

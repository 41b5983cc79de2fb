// The module enhances handlers through internals of Nest, so this runs on every major version.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { Catch, Controller, Get, HttpException, Inject, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLock, LockModule, LockService } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';

function decorate({ prototype }, name, decorator) {
  const descriptor = Object.getOwnPropertyDescriptor(prototype, name);
  decorator(prototype, name, descriptor);
  Object.defineProperty(prototype, name, descriptor);
}

class CatchAll {
  catch(error, host) {
    const status = error instanceof HttpException ? error.getStatus() : 500;
    host.switchToHttp().getResponse().status(status).send({ caught: error.message });
  }
}
Catch()(CatchAll);

async function requestTakenKey(template, filters) {
  class Orders {
    async pay() {}
  }
  decorate(Orders, 'pay', DistributedLock(template, { wait: 0 }));

  class Shop {
    pay() {
      return this.orders.pay();
    }
  }
  decorate(Shop, 'pay', Get());
  Inject(Orders)(Shop.prototype, 'orders');
  Controller()(Shop);

  class App {}
  Module({ imports: [LockModule.forRoot({ store: memoryStore() })], controllers: [Shop], providers: [Orders] })(App);
  const app = await NestFactory.create(App, { logger: ['error'], abortOnError: false });
  await app.useGlobalFilters(...filters).listen(0, '127.0.0.1');
  const lock = await app.get(LockService).acquire('secret:GET');
  const response = await fetch(await app.getUrl());
  const result = [response.status, response.headers.get('retry-after'), await response.json()];
  await lock.release();
  await app.close();
  return result;
}

// The second key makes the module add its interceptor.
for (const template of ['secret:GET', 'secret:<ctx.method>']) {
  assert.deepEqual(await requestTakenKey(template, []), [423, '1', { statusCode: 423, message: 'Locked' }]);
  assert.deepEqual(await requestTakenKey(template, [new CatchAll()]), [423, '1', { caught: 'Locked' }]);
}

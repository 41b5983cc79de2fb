// Exception filters and interceptors differ between the major versions of Nest, so this runs on each of them.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import * as common from '@nestjs/common';
import * as core from '@nestjs/core';
import { concatMap, lastValueFrom, of } from 'rxjs';
import { decorate } from './decorate.mjs';

const { Catch, Controller, Get, HttpException, Inject, Module, UseInterceptors } = common;

const nestClasses = [common, core, await import('@nestjs/core/helpers/context-creator.js')]
  .flatMap(Object.values)
  .filter((value) => value?.prototype !== undefined);
const membersOf = ({ prototype }) => Object.getOwnPropertyDescriptors(prototype);
const before = nestClasses.map(membersOf);
const { DistributedLock, LockModule, LockService } = await import('nestjs-distributed-lock');
const { memoryStore } = await import('nestjs-distributed-lock/memory');

class CatchAll {
  catch(error, host) {
    const status = error instanceof HttpException ? error.getStatus() : 500;
    host.switchToHttp().getResponse().status(status).send({ caught: error.message });
  }
}
Catch()(CatchAll);

const order = [];
const transaction = (name) => ({
  intercept: (_context, next) => next.handle().pipe(concatMap(() => sleep(5).then(() => order.push(name)))),
});
const emitted = {
  intercept: (context, next) => of(lastValueFrom(transaction('controller').intercept(context, next))),
};

class Orders {
  async pay() {}
  async refund() {}
}
decorate(Orders, 'pay', DistributedLock('secret', { wait: 0 }));
decorate(Orders, 'refund', DistributedLock('secret:<0>'));

class Shop {
  pay() {
    return this.orders.pay();
  }
  refund() {
    return this.orders.refund();
  }
}
decorate(Shop, 'pay', Get('pay'));
decorate(Shop, 'refund', Get('refund'));
Inject(Orders)(Shop.prototype, 'orders');
Controller()(Shop);

class Accounts {
  async deposit() {}
}
decorate(Accounts, 'deposit', Get('deposit'), DistributedLock('account'), UseInterceptors(transaction('method')));
UseInterceptors(emitted)(Accounts);
Controller()(Accounts);

async function call(path, { interceptor = false, filters = [] } = {}) {
  class App {}
  const imports = [LockModule.forRoot({ store: memoryStore({ singleProcess: true }), interceptor })];
  Module({ imports, controllers: [Shop, Accounts], providers: [Orders] })(App);
  const app = await core.NestFactory.create(App, { logger: false, abortOnError: false });
  await app.useGlobalFilters(...filters).listen(0, '127.0.0.1');
  const locks = app.get(LockService);
  const lock = await locks.acquire('secret');
  locks.on('released', ({ key }) => key === 'account' && order.push('released'));
  const response = await fetch(`${await app.getUrl()}/${path}`, { headers: { connection: 'close' } });
  const result = [response.status, response.headers.get('retry-after'), await response.json()];
  await lock.release();
  await app.close();
  return result;
}

const LOCKED = { statusCode: 423, message: 'Locked' };
assert.deepEqual(await call('pay'), [423, null, LOCKED]);
assert.deepEqual(await call('pay', { interceptor: true }), [423, '1', LOCKED]);
assert.deepEqual(await call('pay', { filters: [new CatchAll()] }), [423, null, { caught: 'Locked' }]);
assert.deepEqual(await call('refund'), [500, null, { statusCode: 500, message: 'Internal server error' }]);

await call('deposit');
assert.deepEqual(order, ['method', 'controller', 'released']);

const modified = nestClasses.filter((type, index) => !isDeepStrictEqual(membersOf(type), before[index]));
assert.deepEqual(modified, []);

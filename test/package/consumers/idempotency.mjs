// A payment that is posted twice with one key is made once, and the second answer is as the first.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { Controller, Module, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { header, IdempotencyModule, Idempotent } from 'nestjs-distributed-lock/idempotency';
import { memoryRecords } from 'nestjs-distributed-lock/memory';

let runs = 0;

class Payments {
  async pay() {
    runs += 1;
    return { payment: runs };
  }
}
const pay = Object.getOwnPropertyDescriptor(Payments.prototype, 'pay');
for (const decorator of [Idempotent(header('Idempotency-Key', { scope: 'global', required: true })), Post()]) {
  decorator(Payments.prototype, 'pay', pay);
}
Object.defineProperty(Payments.prototype, 'pay', pay);
Controller('payments')(Payments);

class AppModule {}
Module({
  imports: [IdempotencyModule.forRoot({ records: memoryRecords({ singleProcess: true }) })],
  controllers: [Payments],
})(AppModule);

const app = await NestFactory.create(AppModule, { logger: ['error'], abortOnError: false });
await app.listen(0, '127.0.0.1');
const url = `${await app.getUrl()}/payments`;

async function post(headers) {
  const response = await fetch(url, { method: 'POST', headers });
  return [response.status, response.headers.get('idempotent-replayed'), await response.json()];
}

const key = { 'Idempotency-Key': 'a' };
assert.deepEqual(await post(key), [201, null, { payment: 1 }]);
assert.deepEqual(await post(key), [201, 'true', { payment: 1 }]);
assert.equal((await post({}))[0], 400);
assert.equal(runs, 1);
await app.close();

// From Nest 10.4.15 to 11.0.0, the instance of a provider that has failed cannot be read.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { Test } from '@nestjs/testing';
import { DistributedLock, LockModule } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import { decorate } from './decorate.mjs';

class Orders {
  async pay() {
    return 'paid';
  }
}
decorate(Orders, 'pay', DistributedLock('order'));

const compile = (options, ...providers) =>
  Test.createTestingModule({ imports: [LockModule.forRoot(options)], providers }).compile();

const failing = { provide: 'database', useFactory: () => Promise.reject(new Error('no database')) };
await assert.rejects(compile({ store: memoryStore({ singleProcess: true }) }, failing), /no database/);
await assert.rejects(compile({ store: memoryStore({ singleProcess: true }), wait: 'soon' }), /wait is 'soon'/);

const app = await compile(
  { store: memoryStore({ singleProcess: true }) },
  { provide: Orders, useFactory: () => new Orders() },
);
assert.equal(await app.get(Orders).pay(), 'paid');
await app.close();

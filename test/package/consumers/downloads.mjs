// Nest's versions differ in how they send a StreamableFile and store @Res(), so this runs on each of them.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { createReadStream } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, Get, Module, Res, StreamableFile } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLock, LockModule, LockService } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';

class Reports {
  async plain() {
    return new StreamableFile(createReadStream('missing.pdf'));
  }
  async locked() {
    return this.plain();
  }
  async skipped() {}
}
const locks = {
  plain: [],
  locked: [DistributedLock('report')],
  skipped: [DistributedLock('held', { wait: 0, onContended: 'skip' })],
};
Res()(Reports.prototype, 'skipped', 0);
for (const [name, decorators] of Object.entries(locks)) {
  const { prototype } = Reports;
  const descriptor = Object.getOwnPropertyDescriptor(prototype, name);
  Object.defineProperty(prototype, name, Reflect.decorate([Get(name), ...decorators], prototype, name, descriptor));
}
Controller()(Reports);

// The release takes as long as on a server.
const store = memoryStore({ singleProcess: true });
const acquire = store.acquire.bind(store);
store.acquire = async (request) => {
  const result = await acquire(request);
  const release = result.hold?.release.bind(result.hold);
  if (release) result.hold.release = (...args) => sleep(50).then(() => release(...args));
  return result;
};

class App {}
Module({ imports: [LockModule.forRoot({ store })], controllers: [Reports] })(App);
const app = await NestFactory.create(App, { logger: false, abortOnError: false });
await app.listen(0, '127.0.0.1');

async function get(path) {
  const response = await fetch(`${await app.getUrl()}/${path}`, { headers: { connection: 'close' } });
  return [response.status, await response.text()];
}

const expected = await get('plain');
assert.equal(expected[0], 400);
assert.deepEqual(await get('locked'), expected);
assert.deepEqual(await app.get(LockService).withLock('held', () => get('skipped')), [200, '']);
await app.close();

// An application of `@nestjs/locks`, whose registry of stores is played by one of the same shape, with a store of ours
// behind it.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import { provideLockStore } from 'nestjs-distributed-lock/nestjs-locks';

class LocksStorage {
  registerSource(source) {
    this.source = source;
  }
}

class LocksModule {}
Module({ providers: [LocksStorage], exports: [LocksStorage] })(LocksModule);
class AppModule {}
Module({ imports: [LocksModule], providers: [provideLockStore(LocksStorage, memoryStore({ singleProcess: true }))] })(
  AppModule,
);

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
const { source } = app.get(LocksStorage, { strict: false });
const answers = await Promise.all(
  Array.from({ length: 32 }, (_, index) => source.acquire('key', `owner ${index}`, 5_000)),
);
const won = answers.findIndex(({ acquired }) => acquired);
assert.equal(answers.filter(({ acquired }) => acquired).length, 1);
assert.ok(Number.isSafeInteger(answers[won].fencingToken));
assert.equal(await source.renew('key', `owner ${won}`, 5_000), true);
assert.equal(await source.release('key', 'somebody else'), false);
assert.equal(await source.release('key', `owner ${won}`), true);
await app.close();

// Simulates a version of Nest that ignores what lib/nest/nest-internals.ts writes.
import { afterEach, expect, it, jest } from '@jest/globals';
import { Controller, Get, Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { Module as NestModule } from '@nestjs/core/injector/module.js';
import { Test } from '@nestjs/testing';
import request from 'supertest';
import { DistributedLock, LockModule, LockService, LockShutdownError } from '../../lib/index.js';
import { memoryStore } from '../../lib/stores/memory/index.js';
import { silent } from '../support/fakes/silent-logger.js';

afterEach(() => {
  jest.restoreAllMocks();
});

it('without the order of modules, a shutdown hook is locked or refused, and the store is closed', async () => {
  jest.spyOn(NestModule.prototype, 'distance', 'set').mockImplementation(() => undefined);
  const { defineProperty } = Reflect;
  jest
    .spyOn(Reflect, 'defineProperty')
    .mockImplementation(
      (target, name, descriptor) => name !== 'hooksPriority' && defineProperty(target, name, descriptor),
    );
  let outcome: unknown;
  @Injectable()
  class Flusher implements OnApplicationShutdown {
    constructor(private readonly locks: LockService) {}

    async onApplicationShutdown(): Promise<void> {
      outcome = await this.flush().catch((error: unknown) => error);
    }

    @DistributedLock('flush')
    async flush(): Promise<boolean | undefined> {
      return this.locks.current()?.held;
    }
  }
  const store = memoryStore();
  const close = jest.spyOn(store, 'close');
  const module = Test.createTestingModule({ imports: [LockModule.forRoot({ store })], providers: [Flusher] });
  const app = await (await module.setLogger(silent).compile()).init();

  expect(await app.get(Flusher).flush()).toBe(true);
  await app.close();
  expect([true, expect.any(LockShutdownError)]).toContainEqual(outcome);
  expect(close).toHaveBeenCalledTimes(1);
});

it('without its interceptor, a handler still runs under its lock', async () => {
  @Controller()
  class Orders {
    constructor(private readonly locks: LockService) {}

    @Get()
    @DistributedLock('orders', { wait: 0 })
    async list(): Promise<object> {
      return { held: this.locks.current()?.held };
    }
  }
  const imports = [LockModule.forRoot({ store: memoryStore() })];
  const module = await Test.createTestingModule({ imports, controllers: [Orders] })
    .setLogger(silent)
    .compile();
  expect(Reflect.deleteMetadata('__interceptors__', Orders.prototype.list)).toBe(true);
  const app = await module.createNestApplication().init();
  try {
    await request(app.getHttpServer()).get('/').expect(200, { held: true });
    await using _held = await app.get(LockService).acquire('orders');
    await request(app.getHttpServer()).get('/').expect(423);
  } finally {
    await app.close();
  }
});

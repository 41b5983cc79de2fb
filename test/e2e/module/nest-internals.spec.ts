// Simulates a version of Nest that ignores what lib/nest/nest-internals.ts writes.
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Controller, Get, Injectable, type DynamicModule, type OnApplicationShutdown } from '@nestjs/common';
import { Module as NestModule } from '@nestjs/core/injector/module.js';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import request from 'supertest';
import { IdempotencyModule } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockModule, LockService, LockShutdownError, OnOneInstance } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { ErrorLog } from '../../support/nest/application.js';

const WARNING = expect.stringContaining('This version of Nest ignores the position of our lifecycle hooks');

afterEach(() => {
  jest.restoreAllMocks();
});

/** Drops what `setHookPosition()` writes to these properties of a module. Nest's own assignments still apply. */
function ignoreWrites(names: readonly PropertyKey[]): void {
  const { set, defineProperty } = Reflect;
  jest.spyOn(Reflect, 'set').mockImplementation((...args) => !names.includes(args[1]) && set(...args));
  jest
    .spyOn(Reflect, 'defineProperty')
    .mockImplementation((...args) => !names.includes(args[1]) && defineProperty(...args));
}

async function warningsOf(module: DynamicModule): Promise<string[]> {
  const log = new ErrorLog();
  const app = await Test.createTestingModule({ imports: [module] })
    .setLogger(log)
    .compile();
  await app.init();
  await app.close();
  return log.warnings;
}

describe.each([
  ['locks', () => LockModule.forRoot({ store: memoryStore() })],
  ['records', () => IdempotencyModule.forRoot({ records: memoryRecords() })],
])('the start-up of an application with %s', (_, createModule) => {
  it('does not warn of the order of hooks on this version of Nest', async () => {
    expect(await warningsOf(createModule())).not.toContainEqual(WARNING);
  });

  it.each([[['hooksPriority']], [['hooksPriority', 'distance']]])('warns if Nest ignores %j', async (names) => {
    ignoreWrites(names);
    expect(await warningsOf(createModule())).toContainEqual(WARNING);
  });
});

it.each([Infinity, -Infinity])(
  'an application with records warns if Nest ignores only the position %d',
  async (position) => {
    const { set, defineProperty } = Reflect;
    jest.spyOn(Reflect, 'set').mockImplementation((...args) => args[2] !== position && set(...args));
    jest.spyOn(Reflect, 'defineProperty').mockImplementation((target, name, descriptor) => {
      const isIgnored = name === 'hooksPriority' && descriptor.get?.() === position;
      return !isIgnored && defineProperty(target, name, descriptor);
    });
    expect(await warningsOf(IdempotencyModule.forRoot({ records: memoryRecords() }))).toContainEqual(WARNING);
  },
);

it('without the order of modules, the warning precedes the error of a scheduled job', async () => {
  ignoreWrites(['hooksPriority']);
  @Injectable()
  class Reports {
    @Cron('0 0 * * *')
    @OnOneInstance('report')
    async send(): Promise<void> {}
  }
  const warn = jest.fn();
  const imports = [ScheduleModule.forRoot(), LockModule.forRoot({ store: memoryStore() })];
  const app = await Test.createTestingModule({ imports, providers: [Reports] })
    .setLogger({ ...silent, warn })
    .compile();

  await expect(app.init()).rejects.toThrow('@nestjs/schedule');
  expect(warn).toHaveBeenCalledWith(WARNING, 'LockModule');
});

it('without the order of modules, a shutdown hook is locked or refused, and the store is closed', async () => {
  jest.spyOn(NestModule.prototype, 'distance', 'set').mockImplementation(() => undefined);
  ignoreWrites(['hooksPriority']);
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

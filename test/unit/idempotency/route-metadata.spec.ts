import { afterEach, expect, it, jest } from '@jest/globals';
import { Controller, type ExecutionContext } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { hostParameters } from '../../../lib/nest/nest-internals.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';

afterEach(() => {
  jest.restoreAllMocks();
});

class Payments {
  @Idempotent('pay:<id>')
  async pay(id: string): Promise<string> {
    return id;
  }
}

async function startAndStop(providers: (typeof Payments)[]): Promise<void> {
  const imports = [IdempotencyModule.forRoot({ records: memoryRecords() })];
  const app = await Test.createTestingModule({ imports, providers }).setLogger(silent).compile();
  await app.init();
  await app.close();
}

it.each(['path', 'host', '__version__', '__sse__', '__routeArguments__'])(
  'refuses @Idempotent() at start-up, and nothing else, if Nest no longer writes the metadata %s',
  async (renamed) => {
    const { defineMetadata } = Reflect;
    jest
      .spyOn(Reflect, 'defineMetadata')
      .mockImplementation((key, ...rest) => defineMetadata(key === renamed ? 'renamed' : key, ...rest));
    await startAndStop([]);
    await expect(startAndStop([Payments])).rejects.toThrow(/Payments.pay: the route metadata .* Nest 10, 11 or 12/);
  },
);

it('compares the host name of a controller with a host if the request lacks its parameters', () => {
  @Controller({ host: ':tenant.shop' })
  class Tenants {}
  const read = (type: object, request: object) =>
    hostParameters({ getClass: () => type, getArgByIndex: () => request } as unknown as ExecutionContext);
  expect(read(Tenants, { hostname: 'a.shop', hosts: { tenant: 'a' } })).toEqual({ tenant: 'a' });
  expect(read(Tenants, { hostname: 'a.shop' })).toBe('a.shop');
  expect(read(Payments, { hostname: 'a.shop' })).toBeUndefined();
});

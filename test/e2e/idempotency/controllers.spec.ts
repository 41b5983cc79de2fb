// `@Idempotent()` on a controller covers the routes that write.
import { afterEach, describe, expect, it } from '@jest/globals';
import {
  All,
  Controller,
  Delete,
  Get,
  HttpCode,
  Param,
  Patch,
  Post,
  Put,
  type INestApplication,
  type Type,
} from '@nestjs/common';
import type { AbstractHttpAdapter } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { Observable, of } from 'rxjs';
import { header, IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockService } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { lockModule } from '../../support/nest/application.js';
import { http1Platforms, listen } from '../../support/nest/platforms.js';

const KEY = header('Idempotency-Key');
let app: INestApplication | undefined;
let runs: number;

afterEach(() => app?.close());

async function start(controllers: Type[], adapter?: AbstractHttpAdapter) {
  runs = 0;
  const imports = [lockModule(), IdempotencyModule.forRoot({ records: memoryRecords(), scope: () => 'user' })];
  const module = Test.createTestingModule({ imports, controllers }).setLogger(silent);
  app = (await module.compile()).createNestApplication(adapter!);
  const url = await listen(app);
  return async (method: string, path: string, key?: string) => {
    const headers = { connection: 'close', ...(key && { 'idempotency-key': key }) };
    const response = await fetch(url + path, { method, headers });
    return response.ok ? `${response.status} ${await response.text()}` : response.status;
  };
}

class Base {
  @Post('inherited/:id')
  @DistributedLock('order:<id>', { wait: 0, onContended: () => 'busy' })
  async inherited(@Param('id') id: string) {
    return `${id}:${(runs += 1)}`;
  }
}

@Controller('orders')
@Idempotent(KEY)
class Orders extends Base {
  @Post()
  @HttpCode(202)
  create() {
    return (runs += 1);
  }

  @Put()
  async replace() {
    return (runs += 1);
  }

  @Patch()
  async change() {
    return this.replace();
  }

  @Delete()
  async remove() {
    return (runs += 1);
  }

  @Get()
  async list() {
    return (runs += 1);
  }

  @All('any')
  async any() {
    return (runs += 1);
  }

  @Post('search')
  @Idempotent(false)
  search(): Observable<number> {
    return of((runs += 1));
  }

  @Idempotent('refund:<id>')
  @Post('refund/:id')
  async refund(@Param('id') id: string) {
    return id && (runs += 1);
  }
}

@Controller('plain')
class Plain extends Base {}

describe.each(http1Platforms)('on %s', (_, { adapter }) => {
  it.each([
    ['POST', '/orders', '202 1'],
    ['PUT', '/orders', '200 1'],
    ['PATCH', '/orders', '200 1'],
    ['DELETE', '/orders', '200 1'],
    ['POST', '/orders/any', '200 1'],
    ['POST', '/orders/inherited/7', '201 7:1'],
  ])('%s %s needs a key, and runs once for it', async (method, path, response) => {
    const send = await start([Orders], adapter());
    const responses = [await send(method, path), await send(method, path, 'k'), await send(method, path, 'k')];
    expect(responses).toEqual([400, response, response]);
  });

  it.each([
    ['GET', '/orders'],
    ['GET', '/orders/any'],
    ['POST', '/orders/search'],
    ['POST', '/plain/inherited/7'],
  ])('%s %s runs every time', async (method, path) => {
    const send = await start([Orders, Plain], adapter());
    for (const key of [undefined, 'k', 'k']) await send(method, path, key);
    expect(runs).toBe(3);
  });
});

it('keeps the keys of routes apart, and leaves a route its own key', async () => {
  const send = await start([Orders]);
  expect([await send('PUT', '/orders', 'k'), await send('DELETE', '/orders', 'k')]).toEqual(['200 1', '200 2']);
  expect([await send('POST', '/orders/refund/7'), await send('POST', '/orders/refund/7')]).toEqual(['201 3', '201 3']);
});

it('does not record the fallback of an inherited lock', async () => {
  const send = await start([Orders]);
  const lock = await app!.get(LockService).acquire('order:7');
  expect(await send('POST', '/orders/inherited/7', 'k')).toBe('201 busy');
  await lock.release();
  expect(await send('POST', '/orders/inherited/7', 'k')).toBe('201 7:1');
});

it("refuses a subclass's route until the subclass has the decorator too", async () => {
  const subclass = () => {
    @Controller('more')
    class More extends Orders {
      @Post('added')
      async added() {
        return (runs += 1);
      }
    }
    return More;
  };
  await expect(start([subclass()])).rejects.toThrow('More.added: @Idempotent() on the controller does not cover');

  const More = subclass();
  Idempotent(KEY)(More);
  const send = await start([More]);
  for (const path of ['/more/added', '/more/added', '/more', '/more']) await send('POST', path, 'k');
  expect(runs).toBe(2);
});

describe('the definition of a class fails', () => {
  it('for a key that is not a header', () => {
    expect(() => (Idempotent('pay:<id>') as unknown as ClassDecorator)(Plain)).toThrow(
      'takes only a key such as header(',
    );
  });

  it('without a route that writes', () => {
    expect(() => Idempotent(KEY)(class Service {})).toThrow('no route that writes');
  });

  it('for a stream, which can opt out', () => {
    class Exports {
      @Post()
      export(): Observable<number> {
        return of(1);
      }
    }
    expect(() => Idempotent(KEY)(Exports)).toThrow(/for export\(\): .* or give the route @Idempotent\(false\)/);
  });
});

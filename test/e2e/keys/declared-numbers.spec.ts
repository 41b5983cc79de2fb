import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Controller, Param, ParseIntPipe, Post, type INestApplication } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, lockKey, LockKey, LockModule, LockService } from '../../../lib/index.js';
import { testIdempotency, testLocks } from '../../../lib/testing/index.js';

describe('a parameter that is declared as a number', () => {
  const Field: PropertyDecorator = () => undefined;
  class Path {
    @Field id!: number;
    @Field code!: string;
  }
  const reply = () => ({ key: locks.current()?.key });
  let locks: LockService;

  @Controller()
  class Refunds {
    @Post('name/:id')
    @DistributedLock('refund:<id>')
    async byName(@Param('id') id: number) {
      return { id, ...reply() };
    }

    @Post('position/:id')
    @DistributedLock('refund:<0>')
    async byPosition(@Param('id') _id: number) {
      return reply();
    }

    @Post('big/:id')
    @DistributedLock('refund:<id>')
    async big(@LockKey('id') @Param('id') _id: bigint) {
      return reply();
    }

    @Post('property/:id')
    @DistributedLock('refund:<path.id>')
    async byProperty(@Param() path: Path) {
      return { path, ...reply() };
    }

    @Post('destructured/:id')
    @DistributedLock('refund:<id>')
    async destructured(@Param() { id }: Path) {
      return { id, ...reply() };
    }

    @Post('function/:id')
    @DistributedLock((id: number) => lockKey`refund:${id}`)
    async byFunction(@Param('id') _id: number) {
      return reply();
    }

    @Post('idempotent/:id')
    @Idempotent('refund:<id>', { scope: 'global' })
    async once(@Param('id') id: number) {
      return { key: `refund:${id}` };
    }

    @Post('converted/:id')
    @DistributedLock((id: unknown) => lockKey`refund:${Number(id)}`)
    async converted(@Param('id') _id: number) {
      return reply();
    }

    @Post('unrelated/:id/:month')
    @DistributedLock((id: string) => lockKey`refund:${id}`)
    async unrelated(@Param('id') _id: string, @Param('month') _month: number) {
      return reply();
    }

    @Post('parsed/:id')
    @DistributedLock('refund:<id>')
    async parsed(@Param('id', ParseIntPipe) id: number) {
      return { id, ...reply() };
    }

    @Post('text/:code/:page')
    @DistributedLock('refund:<path.code>')
    async text(@Param() path: Path, @Param('page') _page: number) {
      return { path, ...reply() };
    }
  }

  let app: INestApplication;
  beforeAll(async () => {
    const imports = [LockModule.forRoot(testLocks().options), IdempotencyModule.forRoot(testIdempotency())];
    const module = await Test.createTestingModule({ imports, controllers: [Refunds] }).compile();
    app = module.createNestApplication({ logger: false });
    locks = module.get(LockService);
    await app.listen(0, '127.0.0.1');
  });
  afterAll(() => app.close());
  const post = async (path: string): Promise<unknown> => {
    const response = await fetch(`${await app.getUrl()}/${path}`, { method: 'POST' });
    return response.ok ? ((await response.json()) as { key: string }).key : response.status;
  };

  it.each(['name', 'position', 'big', 'property', 'destructured', 'function', 'idempotent'])(
    'keeps the key of its canonical text, and refuses any other: %s',
    async (route) => {
      const ids = ['7', '-7', '0', '007', '+7', '7.0', '7e0', '0x7', '%207', '-0', '7abc', 'NaN'];
      const [seven, minus, zero, ...others] = await Promise.all(ids.map((id) => post(`${route}/${id}`)));
      expect([seven, minus, zero]).toEqual(['refund:7', 'refund:-7', 'refund:0']);
      expect(others).toEqual(others.map(() => 400));
    },
  );

  it.each([
    ['name/7.5', 'refund:7.5'],
    ['name/9007199254740993', 400],
    ['big/9007199254740993', 'refund:9007199254740993'],
    ['converted/007', 'refund:7'],
    ['unrelated/5012/01', 'refund:5012'],
    ['unrelated/01/01', 'refund:01'],
    ['parsed/007', 'refund:7'],
    ['text/007/01', 'refund:007'],
  ])('gives %s the key or status %p', async (path, expected) => {
    expect(await post(path)).toBe(expected);
  });

  it('names the cause to a caller in the application', async () => {
    await expect(app.get(Refunds).byName('007' as never)).rejects.toThrow(
      "<id> is declared as a number, but is the string '007', so one number could have several keys. If it is text or a 64-bit ID, declare it as a string",
    );
  });
});

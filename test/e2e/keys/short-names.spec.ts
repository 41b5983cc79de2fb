// Names of one letter, which a minifier gives too.
import { describe, expect, it } from '@jest/globals';
import { Body, Controller, Param, Post, Req, type Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLock, LockModule } from '../../../lib/index.js';
import { fakeLockService, testLocks, withTestLocks } from '../../../lib/testing/index.js';

interface Event {
  readonly id: number;
}

describe('a placeholder of one letter', () => {
  it('reads the only parameter, or one beside a name that no minifier gives', async () => {
    class Listener {
      @DistributedLock('order:<e.id>')
      async alone(e: Event) {
        return e;
      }

      @DistributedLock('order:<e.id>')
      async beside(context: Event, e: Event) {
        return [context, e];
      }
    }
    const locks = testLocks();
    const listener = withTestLocks(new Listener(), fakeLockService(locks.options));
    await listener.alone({ id: 7 });
    await listener.beside({ id: 1 }, { id: 8 });
    expect(locks.taken.map(({ key }) => key)).toEqual(['order:7', 'order:8']);
  });

  it.each([
    ['two short names', async (e: Event, id: Event) => [e, id]],
    ['a destructured pair', async ({ a: e, b: t }: { a: Event; b: Event }) => [e, t]],
    ['the rest parameter of a wrapper', async (...e: Event[]) => e],
  ])('is refused with %s', (_, value) => {
    const decorate = () => (DistributedLock('order:<e.id>') as MethodDecorator)({}, 'on', { value });
    expect(decorate).toThrow('<e.id> is a one-letter name');
  });
});

describe('<ctx.…> beside a parameter of one letter', () => {
  async function keysOf(controller: Type, ...paths: string[]): Promise<unknown[]> {
    const locks = testLocks();
    const imports = [LockModule.forRoot(locks.options)];
    const module = await Test.createTestingModule({ imports, controllers: [controller] }).compile();
    const app = module.createNestApplication({ logger: false });
    await app.listen(0, '127.0.0.1');
    const init = { method: 'POST', headers: { tenant: 'acme' } };
    for (const path of paths) await fetch(`${await app.getUrl()}/${path}`, init);
    await app.close();
    return locks.taken.map(({ key }) => key);
  }

  it('reads the request, if that parameter is the request too, or has no properties', async () => {
    @Controller()
    class Reports {
      @Post('request')
      @DistributedLock('request:<ctx.headers.tenant>')
      async withRequest(@Req() r: object) {
        void r;
      }

      @Post('text/:id')
      @DistributedLock('text:<ctx.headers.tenant>')
      async withText(@Param('id') i: string, @Req() r: object) {
        void [i, r];
      }

      @Post('long')
      @DistributedLock('long:<ctx.headers.tenant>')
      async withLongName(@Body() b: object, @Req() request: object) {
        void [b, request];
      }
    }
    expect(await keysOf(Reports, 'request', 'text/7', 'long')).toEqual(['request:acme', 'text:acme', 'long:acme']);
  });

  it('is refused if that parameter may be another object', () => {
    expect(() => {
      class Reports {
        @DistributedLock('report:<ctx.headers.tenant>')
        async build(@Req() r: object, @Body() b: object) {
          void [r, b];
        }
      }
      return Reports;
    }).toThrow('could be the request or parameter 1');
  });

  it('locks nothing if the parameter that is marked as the request receives something else', async () => {
    @Controller()
    class Reports {
      @Post()
      @DistributedLock('outer')
      async outer() {
        await this.build({ headers: { tenant: 'other' } });
      }

      @DistributedLock('report:<ctx.headers.tenant>')
      async build(@Req() r: object) {
        void r;
      }
    }
    expect(await keysOf(Reports, '')).toEqual(['outer']);
  });
});

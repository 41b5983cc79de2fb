import { describe, expect, it } from '@jest/globals';
import { Controller, Headers, HttpCode, Module, Post, Put, Redirect, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import {
  ApiAcceptedResponse,
  ApiConflictResponse,
  ApiCreatedResponse,
  ApiHeader,
  ApiProperty,
  DocumentBuilder,
  SwaggerModule,
} from '@nestjs/swagger';
import { DistributedLock, LockModule } from '../../../lib/index.js';
import { header, IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';

const ERRORS = ['400', '409', '410', '422', '503'];

const Keyed = (required?: boolean) => Idempotent(header('Idempotency-Key', { scope: 'global', required }));

class Receipt {
  @ApiProperty({ type: String })
  id!: string;
}
const RECEIPT = { $ref: '#/components/schemas/Receipt' };
const json = (schema: object) => ({ 'application/json': { schema } });

/** Returns the only operation of a path. Preview mode runs no constructor and no lifecycle hook. */
async function operationOf(controller: Type, path = '/') {
  @Module({
    imports: [LockModule.forRoot({ store: memoryStore() }), IdempotencyModule.forRoot({ records: memoryRecords() })],
    controllers: [controller],
  })
  class AppModule {}
  const app = await NestFactory.create(AppModule, { preview: true, logger: false, abortOnError: false });
  const { paths } = SwaggerModule.createDocument(app, new DocumentBuilder().build());
  const { parameters, responses } = paths[path]!.post ?? paths[path]!.put!;
  return { parameters, responses, statuses: Object.keys(responses) };
}

describe('the OpenAPI document', () => {
  @Controller()
  class Orders {
    @Post()
    @Keyed()
    async create() {}

    @Keyed(false)
    @Put('optional')
    async replace() {}

    @Post('locked')
    @HttpCode(204)
    @Keyed()
    @DistributedLock('orders')
    async locked() {}

    @Post('accepted')
    @ApiAcceptedResponse()
    @Keyed()
    async accepted() {}

    @Post('above')
    @ApiConflictResponse({ description: 'Sold out', type: Receipt })
    @ApiHeader({ name: 'idempotency-key', description: 'Ours' })
    @Keyed()
    async above() {}

    @Post('below')
    @Keyed()
    @ApiConflictResponse({ description: 'Sold out', type: Receipt })
    @ApiHeader({ name: 'idempotency-key', description: 'Ours' })
    async below() {}

    @Post('read')
    @Keyed(false)
    async read(@Headers('IDEMPOTENCY-KEY') _key: string, @Headers('x-tenant') _tenant: string) {}

    @Post('template')
    @Idempotent('template', { scope: 'global' })
    async template() {}

    @Post('lock')
    @DistributedLock('orders')
    async lock() {}

    @Post('skip')
    @DistributedLock('orders', { onContended: 'skip' })
    async skip() {}

    @Post('redirect')
    @Redirect('/', 303)
    @DistributedLock('orders')
    async redirect() {}

    @Post('plain')
    async plain() {}
  }

  it.each([
    ['/', true],
    ['/optional', false],
  ])('has the header of %s, with required: %s', async (path, required) => {
    const description = expect.stringContaining('A retry with the same key');
    expect((await operationOf(Orders, path)).parameters).toEqual([
      { name: 'Idempotency-Key', in: 'header', required, description, schema: { type: 'string' } },
    ]);
  });

  it.each([
    ['/', '201'],
    ['/optional', '200'],
    ['/accepted', '202'],
  ])('has the errors of %s beside its status %s', async (path, status) => {
    const { responses, statuses } = await operationOf(Orders, path);
    expect(statuses).toEqual([status, ...ERRORS]);
    expect(responses[status]).toEqual({ description: '' });
    expect(responses[422]).toEqual({ description: 'This idempotency key was already used with a different request.' });
  });

  it.each([
    ['/template', ['201', ...ERRORS]],
    ['/lock', ['201', '423', '503']],
    ['/skip', ['201', '503']],
    ['/redirect', ['303', '423', '503']],
    ['/locked', ['204', ...ERRORS, '423'].sort()],
  ])('has the statuses of %s', async (path, expected) => {
    const { parameters, statuses } = await operationOf(Orders, path);
    expect([statuses, parameters!.length]).toEqual([expected, Number(path === '/locked')]);
  });

  it.each([
    ['header()', Keyed()],
    ['a template', Idempotent('order', { scope: 'global' })],
    ['a lock', DistributedLock('order')],
  ])("keeps a class's successful response beside %s", async (_, decorator) => {
    @Controller()
    @ApiCreatedResponse({ type: Receipt })
    class Typed {
      @Post()
      @(decorator as MethodDecorator)
      async create() {}
    }
    expect((await operationOf(Typed)).responses[201]).toMatchObject({ content: json(RECEIPT) });
  });

  it('leaves other routes alone', async () => {
    expect(await operationOf(Orders, '/plain')).toMatchObject({ parameters: [], statuses: ['201'] });
  });

  it('lists the header once if the handler reads it', async () => {
    expect((await operationOf(Orders, '/read')).parameters).toMatchObject([
      { name: 'IDEMPOTENCY-KEY', required: false },
      { name: 'x-tenant', required: true },
    ]);
  });

  it('has the header of a decorated controller', async () => {
    @Controller()
    @Keyed()
    class Covered {
      @Post()
      async create() {}
    }
    expect(await operationOf(Covered)).toEqual(await operationOf(Orders));
  });

  it('has the routes that a controller inherits', async () => {
    @Controller()
    class Derived extends Orders {}
    expect(await operationOf(Derived)).toEqual(await operationOf(Orders));
  });

  @Controller()
  @ApiConflictResponse({ description: 'Sold out', type: Receipt })
  @ApiHeader({ name: 'idempotency-key', description: 'Ours' })
  class Documented {
    @Post('class')
    @Keyed()
    async create() {}
  }

  it.each([
    ['/above', Orders, ERRORS],
    ['/below', Orders, ERRORS],
    ['/class', Documented, ['201', ...ERRORS]],
  ])("keeps the application's own response and header on %s", async (path, controller, expected) => {
    const { parameters, responses, statuses } = await operationOf(controller, path);
    expect(parameters).toEqual([
      { name: 'idempotency-key', in: 'header', description: 'Ours', schema: { type: 'string' } },
    ]);
    expect(responses[409]).toEqual({ description: 'Sold out', content: json(RECEIPT) });
    expect(statuses).toEqual(expected);
  });

  it("keeps the responses from the CLI plugin's metadata file", async () => {
    @Controller()
    class Generated {
      @Post()
      @Keyed()
      async one() {}

      @Post('many')
      @Keyed()
      async many() {}

      @Post('declared')
      @ApiConflictResponse()
      @Keyed()
      async declared() {}
    }
    const methods = {
      one: { type: Receipt, responses: [{ status: 404, description: 'No such order' }] },
      many: { type: [Receipt] },
      declared: { type: Receipt, responses: [{ status: 410, description: 'Deleted' }] },
    };
    // In an application, the file is loaded well after the controllers.
    await Promise.resolve();
    await SwaggerModule.loadPluginMetadata(async () => ({
      '@nestjs/swagger': { controllers: [[{ Generated }, { Generated: methods }]] },
    }));

    expect((await operationOf(Generated)).responses).toMatchObject({
      201: { content: json(RECEIPT) },
      404: { description: 'No such order' },
      409: { description: expect.stringContaining('still being processed') },
    });
    expect((await operationOf(Generated, '/many')).responses).toMatchObject({
      201: { content: json({ type: 'array', items: RECEIPT }) },
    });
    expect((await operationOf(Generated, '/declared')).responses).toMatchObject({
      201: { content: json(RECEIPT) },
      410: { description: 'Deleted' },
    });
  });
});

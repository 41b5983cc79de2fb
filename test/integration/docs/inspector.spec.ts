import { it } from '@jest/globals';
import { Controller, Get, type ExecutionContext } from '@nestjs/common';
import { Reflector } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import type { IncomingMessage } from 'node:http';
import request from 'supertest';
import { useCleanUps } from '../../support/clean-ups.js';
import { classesOf, exampleWith } from '../../support/documentation.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { lockModule } from '../../support/nest/application.js';

const cleanUps = useCleanUps();

class OperatorGuard {
  canActivate(context: ExecutionContext): boolean {
    return context.switchToHttp().getRequest<IncomingMessage>().headers.cookie === 'operator';
  }
}

@Controller('orders')
class OrdersController {
  @Get()
  list(): void {}
}

it('inspector.md: exempts the inspector from a global guard, but not from its own guard', async () => {
  const example = exampleWith('inspector.controllers');
  const { InspectorModule } = await classesOf(example, { OperatorGuard });
  const module = await Test.createTestingModule({
    imports: [lockModule(), InspectorModule!],
    controllers: [OrdersController],
  })
    .setLogger(silent)
    .compile();
  // As in Nest's chapter on authentication, for a request without a token.
  const app = module.createNestApplication().useGlobalGuards({
    canActivate: (context) =>
      module.get(Reflector).getAllAndOverride<boolean>('isPublic', [context.getHandler(), context.getClass()]),
  });
  cleanUps.push(() => app.close());
  await app.listen(0, '127.0.0.1');

  const get = (path: string, cookie: string) => request(app.getHttpServer()).get(path).set('cookie', cookie);
  await get('/orders', 'operator').expect(403);
  await get('/locks', 'operator').expect(200);
  await get('/locks', 'customer').expect(403);
});

// Nest ignores the result of a route with @Res() or @Next(), so a contended call has to respond by itself.
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Controller, Get, Header, HttpCode, Next, Query, Redirect, Res, type INestApplication } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { defer, Observable } from 'rxjs';
import { DistributedLock, LockService, type Lock } from '../../lib/index.js';
import { ErrorLog, lockModule } from '../support/nest/application.js';
import { listen, platforms } from '../support/nest/platforms.js';

interface Reply {
  status(status: number): Reply;
  send(body: unknown): unknown;
}

const SKIP = { onContended: 'skip' } as const;

const sendLater = (reply: Reply): void => void setTimeout(() => reply.status(409).send('later'), 20);

@Controller()
class Reports {
  @Get('skip')
  @HttpCode(202)
  @Header('x-report', 'daily')
  @DistributedLock('report', SKIP)
  async skip(@Res() reply: Reply): Promise<void> {
    reply.send('ran');
  }

  @Get('observable')
  @DistributedLock('report', SKIP)
  observable(@Res() reply: Reply): Observable<unknown> {
    return defer(async () => void reply.send('ran'));
  }

  @Get('next')
  @DistributedLock('report', SKIP)
  async next(@Next() _next: unknown): Promise<void> {}

  @Get('passthrough')
  @DistributedLock('report', SKIP)
  async passthrough(@Res({ passthrough: true }) _reply: Reply): Promise<void> {}

  @Get('redirect')
  @Redirect('/done')
  @DistributedLock('report', SKIP)
  async redirect(@Res() _reply: Reply): Promise<void> {}

  @Get('nothing')
  @DistributedLock('report', { onContended: () => undefined })
  async nothing(@Res() _reply: Reply): Promise<void> {}

  @Get('value')
  @DistributedLock('report', { onContended: (_, day: string) => ({ busy: day }) })
  async value(@Query('day') _day: string, @Res() _reply: Reply): Promise<void> {}

  @Get('default')
  @DistributedLock('report')
  async byDefault(@Res() _reply: Reply): Promise<void> {}

  @Get('context')
  @DistributedLock('report', {
    onContended: ({ context }) => sendLater(context!.switchToHttp().getResponse()),
  })
  async viaContext(@Res() _reply: Reply): Promise<void> {}

  @Get('context-value')
  @DistributedLock('report', { onContended: ({ context }) => context!.getType() })
  async valueFromContext(@Res() _reply: Reply): Promise<void> {}

  @Get('later')
  @DistributedLock('report', {
    onContended: (_, reply: Reply) => sendLater(reply),
  })
  async later(@Res() _reply: Reply): Promise<void> {}
}

describe.each(platforms)('a contended route with @Res() on %s', (_, { adapter, open }) => {
  const log = new ErrorLog();
  let app: INestApplication;
  let url: string;
  let held: Lock;

  beforeAll(async () => {
    const module = await Test.createTestingModule({
      imports: [lockModule({ wait: 0, onContended: () => 'busy' })],
      controllers: [Reports],
    })
      .setLogger(log)
      .compile();
    app = module.createNestApplication(adapter() as never, { logger: log, forceCloseConnections: true });
    url = await listen(app);
    held = await app.get(LockService).acquire('report');
  });
  afterAll(() => held.release().then(() => app.close()));

  it.each([
    ['skip', { status: 202, body: '', headers: { 'x-report': 'daily' } }],
    ['observable', { status: 200, body: '' }],
    ['next', { status: 200, body: '' }],
    ['passthrough', { status: 200, body: '' }],
    ['redirect', { status: 302, headers: { location: '/done' } }],
    ['nothing', { status: 200, body: '' }],
    ['value?day=monday', { status: 200, body: '{"busy":"monday"}' }],
    ['default', { status: 200, body: 'busy' }],
    ['context', { status: 409, body: 'later' }],
    ['context-value', { status: 200, body: 'http' }],
    ['later', { status: 409, body: 'later' }],
  ])(
    'responds once to /%s',
    async (path, expected) => {
      expect(await open(url, path).answer).toMatchObject(expected);
      expect(log.errors).toEqual([]);
    },
    10_000,
  );
});

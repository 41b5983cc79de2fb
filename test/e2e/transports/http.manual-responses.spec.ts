// Nest ignores the result of a route with @Res() or @Next(), so a contended call has to respond by itself.
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Controller, Get, Header, HttpCode, Next, Query, Redirect, Res, type INestApplication } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Readable, type Writable } from 'node:stream';
import { defer, Observable, timer } from 'rxjs';
import { DistributedLock, LockService, type ContendedCall, type Lock } from '../../../lib/index.js';
import { ErrorLog, lockModule } from '../../support/nest/application.js';
import { listen, platforms } from '../../support/nest/platforms.js';
import { slowAfterFirst } from '../../support/slow.js';

interface Reply {
  status(status: number): Reply;
  send(body: unknown): unknown;
  /** Node's response, on Fastify. */
  readonly raw?: Writable;
}

class Status {
  readonly busy = true;
}

const SKIP = { onContended: 'skip' } as const;

const sendLater = (reply: Reply): void => void setTimeout(() => reply.status(409).send('later'), 20);

/** Returns the response, whose headers have not been sent yet. */
const pipeCopy = (reply: Reply): Writable => Readable.from(['last ', 'copy']).pipe(reply.raw ?? (reply as never));

const replyOf = ({ context }: Partial<ContendedCall>): Reply => context!.switchToHttp().getResponse();

/** What the module's function does, by the first argument of the route. */
const DEFAULT_ACTIONS: Record<string, (info: Partial<ContendedCall>) => unknown> = {
  return: () => 'busy',
  log: (info) => void Object.values({ ...info }),
  send: (info) => replyOf(info).status(409).send('sent'),
  pipe: (info) => pipeCopy(replyOf(info)),
};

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

  @Get('null')
  @DistributedLock('report', { onContended: () => null })
  async empty(@Res() _reply: Reply): Promise<void> {}

  @Get('value')
  @DistributedLock('report', { onContended: (_, day: string) => ({ busy: day }) })
  async value(@Query('day') _day: string, @Res() _reply: Reply): Promise<void> {}

  @Get('declared-value')
  @DistributedLock('report', { onContended: (_, _reply: Reply) => 'busy' })
  async declaredValue(@Res() _reply: Reply): Promise<void> {}

  @Get('default')
  @DistributedLock('report')
  async byDefault(@Query('action') _action: string, @Res() _reply: Reply): Promise<void> {}

  @Get('default-skip')
  @DistributedLock('report', SKIP)
  async overriddenDefault(@Query('action') _action: string, @Res() _reply: Reply): Promise<void> {}

  @Get('context')
  @DistributedLock('report', { onContended: (info) => sendLater(replyOf(info)) })
  async viaContext(@Res() _reply: Reply): Promise<void> {}

  @Get('context-value')
  @DistributedLock('report', { onContended: ({ context }) => context!.getType() })
  async valueFromContext(@Res() _reply: Reply): Promise<void> {}

  @Get('later')
  @DistributedLock('report', {
    onContended: (_, reply: Reply) => sendLater(reply),
  })
  async later(@Res() _reply: Reply): Promise<void> {}

  @Get('rest')
  @DistributedLock('report', { onContended: (_, ...args: [Reply]) => sendLater(...args) })
  async rest(@Res() _reply: Reply): Promise<void> {}

  @Get('rest-pipe')
  @DistributedLock('report', { onContended: (_, ...args: [Reply]) => pipeCopy(...args) })
  async restPipe(@Res() _reply: Reply): Promise<void> {}

  @Get('source')
  @DistributedLock('report', {
    onContended(_, reply: Reply) {
      const source = Readable.from(['last ', 'copy']);
      source.pipe(reply.raw ?? (reply as never));
      return source;
    },
  })
  async source(@Res() _reply: Reply): Promise<void> {}

  @Get('subscription')
  @DistributedLock('report', { onContended: (_, reply: Reply) => timer(0).subscribe(() => sendLater(reply)) })
  async subscription(@Res() _reply: Reply): Promise<void> {}

  @Get('instance')
  @DistributedLock('report', { onContended: () => new Status() })
  async instance(@Res() _reply: Reply): Promise<void> {}

  @Get('chained')
  @DistributedLock('report', { onContended: (_, reply: Reply) => reply.status(409).send('sent') })
  async chained(@Res() _reply: Reply): Promise<void> {}

  @Get('observable-later')
  @DistributedLock('report', { onContended: (_, reply: Reply) => defer(async () => sendLater(reply)) })
  observableLater(@Res() reply: Reply): Observable<unknown> {
    return defer(async () => void reply.send('ran'));
  }
}

slowAfterFirst(describe, platforms)('a contended route with @Res() on %s', (_, { adapter, open }) => {
  const log = new ErrorLog();
  let app: INestApplication;
  let url: string;
  let held: Lock;

  beforeAll(async () => {
    const module = await Test.createTestingModule({
      imports: [lockModule({ wait: 0, onContended: (info, action) => DEFAULT_ACTIONS[action as string]!(info) })],
      controllers: [Reports],
    })
      .setLogger(log)
      .compile();
    app = module.createNestApplication(adapter(), { logger: log, forceCloseConnections: true });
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
    ['null', { status: 200, body: '' }],
    ['value?day=monday', { status: 200, body: '{"busy":"monday"}' }],
    ['declared-value', { status: 200, body: 'busy' }],
    ['default?action=return', { status: 200, body: 'busy' }],
    ['default?action=log', { status: 200, body: '' }],
    ['default?action=send', { status: 409, body: 'sent' }],
    ['default?action=pipe', { status: 200, body: 'last copy' }],
    ['default-skip?action=return', { status: 200, body: '' }],
    ['context', { status: 409, body: 'later' }],
    ['context-value', { status: 200, body: 'http' }],
    ['later', { status: 409, body: 'later' }],
    ['rest', { status: 409, body: 'later' }],
    ['rest-pipe', { status: 200, body: 'last copy' }],
    ['source', { status: 200, body: 'last copy' }],
    ['subscription', { status: 409, body: 'later' }],
    ['instance', { status: 200, body: '{"busy":true}' }],
    ['chained', { status: 409, body: 'sent' }],
    ['observable-later', { status: 409, body: 'later' }],
  ])(
    'responds once to /%s',
    async (path, expected) => {
      expect(await open(url, path).answer).toMatchObject(expected);
      expect(log.errors).toEqual([]);
    },
    10_000,
  );
});

import {
  Controller,
  HostParam,
  HttpCode,
  Param,
  Post,
  Query,
  UseInterceptors,
  Version,
  VersioningType,
  type NestInterceptor,
} from '@nestjs/common';
import { FastifyAdapter, RouteConstraints, type NestFastifyApplication } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { connect } from 'node:http2';
import { json } from 'node:stream/consumers';
import { timeout } from 'rxjs';
import { header, IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { http1Platforms, listen } from '../../support/nest/platforms.js';
import { slowAfterFirst } from '../../support/slow.js';
import { Gate, nextTurn } from '../../support/time.js';

let runs = 0;
let gate: Gate;

@Controller()
class Payments {
  @Post('pay')
  @Idempotent(header('Idempotency-Key', { scope: 'global' }))
  async pay() {
    return { paid: (runs += 1) };
  }

  @Post('refund')
  @Idempotent(header('Idempotency-Key', { scope: 'global' }))
  async refund() {
    return { refunded: (runs += 1) };
  }

  @Post('versioned')
  @Version('1')
  @Idempotent(header('Idempotency-Key', { scope: 'global' }))
  async first() {
    return { version: 1 };
  }

  @Post('versioned')
  @Version('2')
  @Idempotent(header('Idempotency-Key', { scope: 'global' }))
  async second() {
    return { version: 2 };
  }

  @Post('slow')
  @Idempotent(header('Idempotency-Key', { scope: 'global' }), { wait: 0 })
  async slow() {
    const run = (runs += 1);
    await gate.pass();
    return { run };
  }

  @Post('validated')
  @UseInterceptors({ intercept: (_, next) => next.handle().pipe(timeout(1)) } satisfies NestInterceptor)
  @Idempotent(() => 'one', { name: 'validated' })
  async validated(@Query({ transform: () => gate.pass() }) _query: unknown) {
    runs += 1;
  }

  @Post('folders/:id')
  @Idempotent('folder:<id>')
  async folder(@Param('id') id: string): Promise<string[]> {
    runs += 1;
    return id === 'root' ? [id] : [id, ...(await this.folder('root'))];
  }

  @Post('accepted')
  @HttpCode(202)
  @Idempotent(header('Idempotency-Key', { scope: 'global' }))
  async accepted() {}

  @Post('no-content')
  @HttpCode(204)
  @Idempotent(header('Idempotency-Key', { scope: 'global' }))
  async noContent() {}

  @Post('provider')
  @Idempotent(header('Idempotency-Key', { scope: 'global' }))
  async provider() {
    // Nest responds with the status of such an error. Before version 12, `statusCode` is enough.
    if ((runs += 1) === 1)
      throw Object.assign(new Error('No such customer'), { statusCode: 404, status: 404, expose: true });
    return { run: runs };
  }

  @Post('broken')
  @Idempotent(header('Idempotency-Key', { scope: 'global' }))
  async broken() {
    runs += 1;
    await nextTurn();
    if (runs === 1) throw new Error('the database is away');
    return { run: runs };
  }
}

@Controller({ host: [':tenant.shop', ':tenant.store'] })
class Tenants {
  @Post('invoice')
  @Idempotent(header('Idempotency-Key', { scope: 'global' }))
  async invoice(@HostParam('tenant') tenant: string) {
    return { tenant, run: (runs += 1) };
  }
}

slowAfterFirst(describe, http1Platforms)('on %s', (_, { adapter }) => {
  let url: string;
  let close: () => Promise<void>;

  beforeEach(async () => {
    runs = 0;
    gate = new Gate();
    const module = Test.createTestingModule({
      imports: [IdempotencyModule.forRoot({ scope: () => 'user', records: memoryRecords() })],
      controllers: [Payments, Tenants],
    });
    const testing = await module.setLogger(silent).compile();
    const app = testing.createNestApplication(adapter());
    app.enableVersioning({ type: VersioningType.HEADER, header: 'version' });
    await app.listen(0, '127.0.0.1');
    url = await app.getUrl();
    close = () => app.close();
  });
  afterEach(() => close());

  // Not fetch(), which cannot set the Host header.
  async function post(path: string, extra = {}) {
    const headers = { 'Idempotency-Key': 'k', ...extra };
    const sending = request(`${url}/${path}`, { method: 'POST', headers, agent: false }).end();
    const [response] = (await once(sending, 'response')) as [IncomingMessage];
    return { status: response.statusCode, headers: response.headers, body: await json(response) };
  }

  it('responds 409 with Retry-After while the first request runs', async () => {
    const first = post('slow');
    await gate.reached;
    const second = await post('slow');
    expect([second.status, second.headers['retry-after']]).toEqual([409, '1']);
    gate.open();
    expect((await first).body).toEqual({ run: 1 });
    expect((await post('slow')).body).toEqual({ run: 1 });
  });

  it('does not start a handler whose request timed out in a pipe', async () => {
    expect((await post('validated')).status).toBe(500);
    gate.open();
    expect([(await post('pay')).body, runs]).toEqual([{ paid: 1 }, 1]);
  });

  it('keeps two routes apart when they receive the same key', async () => {
    expect((await post('pay')).body).toEqual({ paid: 1 });
    expect((await post('refund')).body).toEqual({ refunded: 2 });
  });

  it('gives a call that a handler makes to itself its own key', async () => {
    for (const id of ['a', 'b']) expect((await post(`folders/${id}`)).body).toEqual([id, 'root']);
    expect(runs).toBe(3);
  });

  it('keeps two versions of a route apart', async () => {
    for (const version of [1, 2]) expect((await post('versioned', { version })).body).toEqual({ version });
  });

  it("does not replay the response of one tenant's host to another", async () => {
    for (const _ of [1, 2])
      expect((await post('invoice', { host: 'ann.shop' })).body).toEqual({ tenant: 'ann', run: 1 });
    expect((await post('invoice', { host: 'bob.shop' })).status).toBe(422);
  });

  it('replays a response on another host of the same tenant', async () => {
    for (const host of ['ann.shop', 'ann.store'])
      expect((await post('invoice', { host })).body).toEqual({ tenant: 'ann', run: 1 });
  });

  it.each([
    ['accepted', '0'],
    ['no-content', null],
  ])('frames the replay of /%s like the first response', async (path, length) => {
    for (const replayed of [null, 'true']) {
      const init = { method: 'POST', headers: { 'Idempotency-Key': 'k', connection: 'close' } };
      const { headers } = await fetch(`${url}/${path}`, init);
      const names = ['idempotent-replayed', 'content-length', 'transfer-encoding'];
      expect(names.map((name) => headers.get(name))).toEqual([replayed, length, null]);
    }
  });

  it("does not record a 4xx status that Nest has copied from another library's error", async () => {
    expect([(await post('provider')).status, (await post('provider')).body]).toEqual([404, { run: 2 }]);
  });

  it('reruns a handler that failed, including for a waiting request', async () => {
    const responses = await Promise.all([post('broken'), post('broken'), post('broken')]);
    expect(responses.map(({ status }) => status).sort()).toEqual([201, 201, 500]);
    expect(runs).toBe(2);
  });
});

it('keeps two Fastify routes apart that differ only in their constraints', async () => {
  const hosts = ['eu.shop', 'us.shop'];
  const controllers = hosts.map((host) => {
    @Controller()
    class Orders {
      @Post()
      @RouteConstraints({ host })
      @Idempotent(header('Idempotency-Key', { scope: 'global' }))
      async create() {
        return host;
      }
    }
    return Orders;
  });
  const imports = [IdempotencyModule.forRoot({ scope: () => 'user', records: memoryRecords() })];
  const module = await Test.createTestingModule({ imports, controllers }).setLogger(silent).compile();
  const app = await module.createNestApplication<NestFastifyApplication>(new FastifyAdapter()).init();
  const bodies = [];
  for (const host of hosts)
    bodies.push((await app.inject({ method: 'POST', url: '/', headers: { host, 'idempotency-key': 'k' } })).body);
  await app.close();
  expect(bodies).toEqual(hosts);
});

it('refuses an unparsed body that HTTP/2 sends without a length', async () => {
  const imports = [IdempotencyModule.forRoot({ scope: () => 'user', records: memoryRecords() })];
  const module = await Test.createTestingModule({ imports, controllers: [Payments] })
    .setLogger(silent)
    .compile();
  const adapter = new FastifyAdapter({ http2: true } as object);
  adapter.getInstance().addContentTypeParser('application/xml', (_request, _payload, done) => done(null));
  const app = module
    .createNestApplication(adapter)
    .enableVersioning({ type: VersioningType.HEADER, header: 'version' });
  const session = connect(await listen(app));
  const headers = { ':method': 'POST', ':path': '/pay', 'content-type': 'application/xml', 'idempotency-key': 'k' };
  const [response] = await once(session.request(headers).end('<a/>'), 'response');
  session.destroy();
  await app.close();
  expect(response[':status']).toBe(415);
});

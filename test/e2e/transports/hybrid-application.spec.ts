import { afterEach, beforeEach, expect, it } from '@jest/globals';
import { Controller, Get, Inject, Param, type INestApplication } from '@nestjs/common';
import { MessagePattern, Payload, Transport, type TcpOptions } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { firstValueFrom } from 'rxjs';
import { DistributedLock, LockService } from '../../../lib/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { freePort } from '../../../tools/servers/ports.js';
import { Gauge, lockModule } from '../../support/nest/application.js';
import { listen } from '../../support/nest/platforms.js';
import { clientOf, type Client } from '../../support/nest/rpc-client.js';

@Controller()
class Orders {
  readonly gauge = new Gauge();
  @Inject(LockService) private readonly locks!: LockService;

  @Get('orders/:id')
  @DistributedLock('order:<id>')
  async overHttp(@Param('id') id: string): Promise<string> {
    await this.gauge.run();
    return `${id} under ${this.locks.current()?.key}`;
  }

  @MessagePattern('order')
  @DistributedLock('order:<id>')
  async overTcp(@Payload() id: string): Promise<string> {
    await this.gauge.run();
    return `${id} under ${this.locks.current()?.key}`;
  }

  @Get('by-hand')
  @MessagePattern('by hand')
  async byHand(): Promise<string> {
    return this.locks.withLock('by hand', { wait: 20 }, () => 'ran');
  }
}

let app: INestApplication;
let client: Client;
let url: string;

async function start(inheritAppConfig: boolean, options?: { wait: number }): Promise<void> {
  const module = await Test.createTestingModule({
    imports: [lockModule({ ...options, interceptor: true })],
    controllers: [Orders],
  })
    .setLogger(silent)
    .compile();
  app = module.createNestApplication({ logger: false });
  const transport: TcpOptions = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } };
  app.connectMicroservice(transport, { inheritAppConfig });
  await app.startAllMicroservices();
  url = await listen(app);
  client = clientOf(transport);
}

const stop = async () => {
  await client.close();
  app.getHttpServer().closeAllConnections();
  await app.close();
};

beforeEach(() => start(false));
afterEach(stop);

const overHttp = (path: string) => fetch(`${url}/${path}`);
const overTcp = (pattern: string, data: unknown) => firstValueFrom(client.send<string>(pattern, data as object));

it('locks one key over both transports', async () => {
  const answers = await Promise.all([
    overHttp('orders/7').then((response) => response.text()),
    overTcp('order', '7'),
    overHttp('orders/7').then((response) => response.text()),
    overTcp('order', '7'),
  ]);
  expect(answers).toEqual(Array(4).fill('7 under order:7'));
  const { gauge } = app.get(Orders);
  expect([gauge.runs, gauge.most]).toEqual([4, 1]);
});

it('responds in the error format of each transport', async () => {
  await stop();
  await start(false, { wait: 0 });
  await using _held = await app.get(LockService).acquire('order:7');
  const locked = { status: 'error', code: 'LOCK_CONTENDED', message: 'Locked', retryAfter: 1 };
  await expect(overTcp('order', '7')).rejects.toEqual(locked);
  await using _other = await app.get(LockService).acquire('by hand');
  const response = await overHttp('by-hand');
  expect([response.status, response.headers.get('retry-after')]).toEqual([423, '1']);
});

it.each([
  [true, { code: 'LOCK_CONTENDED' }],
  [false, { message: 'Internal server error' }],
])('applies interceptor: true to its microservices only with inheritAppConfig, which is %s', async (inherit, error) => {
  await stop();
  await start(inherit);
  await using _held = await app.get(LockService).acquire('by hand');
  await expect(overTcp('by hand', {})).rejects.toMatchObject(error);
  expect((await overHttp('by-hand')).status).toBe(423);
});

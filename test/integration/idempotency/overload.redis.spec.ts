import { afterAll, describe, expect, it, jest } from '@jest/globals';
import { Controller, Get, Param } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { randomUUID } from 'node:crypto';
import type { RecordStore } from '../../../lib/core/contract/index.js';
import { IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { RedisCluster } from '../../../tools/servers/redis/redis-cluster.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { ErrorLog } from '../../support/nest/application.js';
import { http1Platforms, listen } from '../../support/nest/platforms.js';
import { clusterClients } from '../../support/stores/redis/redis-cluster-clients.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { until } from '../../support/time.js';

const [, platform] = http1Platforms[1]!;
const cleanUps = useCleanUps();
const server = await RedisServer.start();
afterAll(() => server.stop());

async function start(records: RecordStore) {
  const ran: number[] = [];
  @Controller()
  class Orders {
    @Get(':id')
    @Idempotent('order:<id>')
    async create(@Param('id') id: string): Promise<void> {
      ran.push(Number(id));
    }
  }
  const log = new ErrorLog();
  const module = Test.createTestingModule({
    imports: [IdempotencyModule.forRoot({ scope: () => 'user', records })],
    controllers: [Orders],
  });
  const app = (await module.setLogger(log).compile()).createNestApplication(platform.adapter(), { logger: log });
  cleanUps.push(() => app.close());
  return { app, url: await listen(app), idempotency: app.get(IdempotencyService), ran, log };
}

it('serves the newest requests first once a client has left, runs all of them, and reorders no messages', async () => {
  const records = redisRecords({ url: server.url, prefix: randomUUID(), ...TIMEOUTS, commandTimeout: '30s' });
  const { app, url, idempotency, ran } = await start(records);
  const acquire = jest.spyOn(records, 'acquire');
  await server.pause();
  cleanUps.push(() => server.resume());
  const hasLeft = new Promise((resolve) =>
    app.getHttpServer().once('request', (_: unknown, response: NodeJS.EventEmitter) => response.once('close', resolve)),
  );
  const ids = Array.from({ length: 200 }, (_, id) => id);
  const exchanges = [];
  for (const id of ids) {
    exchanges.push(platform.open(url, String(id)));
    await until(() => acquire.mock.calls.length > id);
  }
  const handled: number[] = [];
  const messages = ids.map((id) => idempotency.run(`message:${id}`, () => handled.push(id)));
  exchanges.shift()!.leave();
  await hasLeft;

  server.resume();
  await Promise.all([...messages, ...exchanges.map(({ answer }) => answer)]);

  expect(ran.toSorted((a, b) => a - b)).toEqual(ids);
  expect(ran.indexOf(199)).toBeLessThan(ran.indexOf(100));
  expect(handled).toEqual(ids);
});

it('logs the cause of an outage although every call gives up before its request fails', async () => {
  const proxy = await TcpProxy.start(server.port);
  cleanUps.push(() => proxy.stop());
  const records = redisRecords({ url: `redis://127.0.0.1:${proxy.port}`, ...TIMEOUTS, commandTimeout: '3s' });
  const { idempotency, log } = await start(records);
  proxy.cut();
  // By then, the client has noticed the loss of its connection.
  await expect(records.inspect!('k')).rejects.toThrow();

  await expect(idempotency.run('k', { signal: AbortSignal.timeout(100) }, () => 1)).rejects.toThrow('timeout');

  await until(() => log.warnings.some((line) => line.includes('"k"')));
  expect(log.warnings).toContainEqual(expect.stringMatching(`"k" .* unavailable: .*127.0.0.1:${proxy.port}`));
});

describe('a cluster', () => {
  it('drops the backlog of a silent node, and serves the others meanwhile', async () => {
    const cluster = await RedisCluster.start();
    cleanUps.push(() => cluster.stop());
    const { client, close } = await clusterClients.ioredis6({ nodes: cluster.nodes });
    cleanUps.push(close);
    const records = redisRecords({ client, ...TIMEOUTS, commandTimeout: '30s' });
    cleanUps.push(() => records.close());
    await records.open();
    const silent = await cluster.masterOf('{a}');
    expect(await cluster.masterOf('{b}')).not.toBe(silent);
    await silent.server.pause();
    cleanUps.push(() => silent.server.resume());
    const callers = Array.from({ length: 100 }, () => new AbortController());
    const backlog = callers.map(({ signal }, id) => records.acquire(`{a}${id}`, 'owner', '', 60_000, signal));

    expect(await records.acquire('{b}', 'owner', '', 60_000)).toEqual({ state: 'acquired' });
    callers.at(-1)!.abort();
    const settled = Promise.allSettled(backlog);
    silent.server.resume();

    expect((await settled).at(-1)).toMatchObject({ reason: { unsent: true } });
  });
});

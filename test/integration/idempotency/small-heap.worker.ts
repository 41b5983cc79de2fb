// `<scenario> <store> <url>`: sends large outcomes through the module twice, and prints what the callers have received.
import 'reflect-metadata';
import { Controller, Module, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { randomBytes, randomUUID } from 'node:crypto';
import { request } from 'node:http';
import { header, IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { postgresRecords } from '../../../lib/stores/sql/postgres/index.js';
import { listen } from '../../support/nest/platforms.js';
import { Gate, nextTurn } from '../../support/time.js';

const REQUESTS = 200;
const [scenario, store, url = ''] = process.argv.slice(2);
const rows = (length: number) => Array.from({ length }, (_, id) => ({ id, name: `row ${id}`, price: id + 0.5 }));
const arrivals = new Gate();
let runs = 0;

@Controller()
class Reports {
  @Post()
  @Idempotent(header('Idempotency-Key', { scope: 'global' }))
  async receive(): Promise<void> {
    runs += 1;
  }

  @Post(':id')
  @Idempotent((id: string) => id, { name: 'report' })
  async create(@Param('id') _id: string): Promise<object> {
    if ((runs += 1) === REQUESTS) arrivals.open();
    await arrivals.pass();
    // All responses are produced before the store can reply, but one after the other.
    await nextTurn();
    return { rows: rows(10_000), text: randomBytes(200_000).toString('hex') };
  }
}

const patient = { connectTimeout: '30s', commandTimeout: '60s' } as const;
const records =
  store === 'redis' ? redisRecords({ url, ...patient }) : postgresRecords({ connection: url, ...patient });
const encryption = { keys: { key: randomBytes(32) }, current: 'key' };

@Module({
  imports: [
    IdempotencyModule.forRoot({ scope: () => 'user', records, encryption, maxSize: 50_000_000, lockTtl: '2m' }),
  ],
  controllers: [Reports],
})
class AppModule {}

const adapter = scenario === 'Express' ? new ExpressAdapter() : new FastifyAdapter({ bodyLimit: 4_000_000 });
const app = await NestFactory.create(AppModule, adapter, { logger: false, abortOnError: false });
const address = await listen(app);
const prefix = randomUUID();

const post = (id: number) =>
  new Promise<unknown>((resolve, reject) => {
    request(`${address}/${prefix}${id}`, { method: 'POST', agent: false }, (response) =>
      response.resume().on('end', () => resolve(response.statusCode)),
    )
      .on('error', reject)
      .end();
  });

async function call(): Promise<unknown[]> {
  if (scenario === 'nested') {
    const headers = { 'idempotency-key': prefix, 'content-type': 'application/json', connection: 'close' };
    const body = '['.repeat(1_500_000) + ']'.repeat(1_500_000);
    return [(await fetch(address, { method: 'POST', headers, body })).status];
  }
  if (scenario !== 'rows') return Promise.all(Array.from({ length: REQUESTS }, (_, id) => post(id)));
  const data = rows(300_000).map(({ id, name, price }) => ({
    id,
    name,
    price,
    stock: 1,
    tax: 0,
    unit: 'kg',
    isNew: true,
    note: null,
  }));
  const result = await app.get(IdempotencyService).run(prefix, { fingerprint: data }, () => ((runs += 1), data));
  return [result.length];
}

const received = new Set([...(await call()), ...(await call())]);
await app.close();
console.log(JSON.stringify({ runs, received: [...received] }));

// Runs the webhook examples of the idempotency guide and its reference, with signed deliveries to two instances.
import { afterAll, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import {
  Body,
  Controller,
  Headers,
  Injectable,
  NotFoundException,
  Post,
  UseGuards,
  type INestApplication,
  type ModuleMetadata,
  type NestInterceptor,
  type Type,
} from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { Test } from '@nestjs/testing';
import { IdempotencyModule, Idempotent } from 'nestjs-distributed-lock/idempotency';
import { redisRecords } from 'nestjs-distributed-lock/redis';
import { randomBytes, randomUUID } from 'node:crypto';
import { from, mergeMap, race, throwError } from 'rxjs';
import { Webhook } from 'standardwebhooks';
import request from 'supertest';
import { sharedRedis } from '../../../tools/servers/redis/redis-server.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { classesOf, exampleWith } from '../../support/documentation.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { Gate } from '../../support/time.js';

const SECRET = randomBytes(24).toString('base64');

const cleanUps = useCleanUps();
const markPaid = jest.fn<(orderId: string) => Promise<void>>();
let redis: Awaited<ReturnType<typeof sharedRedis>>;
let id: string;
/** Each delivery has another body, as if it contained a timestamp. */
let attempt = 0;

beforeAll(async () => {
  redis = await sharedRedis();
}, 60_000);
beforeEach(() => {
  markPaid.mockReset();
  id = randomUUID();
});
afterAll(() => redis.stop());

async function listen(metadata: ModuleMetadata, interceptors: NestInterceptor[]): Promise<INestApplication> {
  const imports = [IdempotencyModule.forRoot({ records: redisRecords({ url: redis.url, ...TIMEOUTS }) })];
  const module = await Test.createTestingModule({ imports, ...metadata })
    .setLogger(silent)
    .compile();
  const app = module.createNestApplication({ rawBody: true }).useGlobalInterceptors(...interceptors);
  cleanUps.push(() => app.close());
  await app.listen(0, '127.0.0.1');
  return app;
}

const guide = exampleWith('standardwebhooks', 'docs/guides/idempotency.md');
const reference = exampleWith('webhook-id', 'docs/reference/idempotency.md');
const config = { provide: ConfigService, useValue: new ConfigService({ WEBHOOK_SECRET: SECRET }) };

async function serve(controller: Type, interceptors: NestInterceptor[] = []): Promise<INestApplication> {
  const app = await listen({ controllers: [controller], providers: [config] }, interceptors);
  Object.assign(app.get(controller), { markPaid });
  return app;
}

/** Starts an instance of the guide's example, whose key is in the body. */
async function startGuide(): Promise<INestApplication> {
  const { PaymentController } = await classesOf(guide);
  return serve(PaymentController!);
}

/** Starts an instance of the reference's example, whose key is in a header, with the guide's guard. */
async function startReference(...interceptors: NestInterceptor[]): Promise<INestApplication> {
  const { SignatureGuard } = await classesOf(guide);
  const { WebhooksController } = await classesOf(reference, { Body, Controller, Post, UseGuards, SignatureGuard });
  return serve(WebhooksController!, interceptors);
}

async function deliver(app: INestApplication, secret = SECRET, path = '/webhooks/payments'): Promise<number> {
  const [body, now] = [JSON.stringify({ id, orderId: '7', attempt: attempt++ }), new Date()];
  const { status } = await request(app.getHttpServer())
    .post(path)
    .type('json')
    .set('webhook-id', id)
    .set('webhook-timestamp', String(Math.floor(now.getTime() / 1_000)))
    .set('webhook-signature', new Webhook(secret).sign(id, now, body))
    .send(body);
  return status;
}

describe.each([
  { name: 'the ID in the body', start: startGuide, path: '/payments' },
  { name: 'the ID in a header', start: startReference, path: '/webhooks/payments' },
])('with $name', ({ start, path }) => {
  const send = (app: INestApplication, secret = SECRET) => deliver(app, secret, path);

  it('a payment that arrives before its order is applied once when it is redelivered', async () => {
    const [one, other] = [await start(), await start()];
    markPaid.mockRejectedValueOnce(new NotFoundException());
    expect(await send(one)).toBe(404);
    expect(await Promise.all([one, other, one, other].map((app) => send(app)))).toEqual([201, 201, 201, 201]);
    expect(markPaid.mock.calls).toEqual([['7'], ['7']]);
  });

  it('a forged request neither blocks the payment nor receives its response', async () => {
    const app = await start();
    const forged = randomBytes(24).toString('base64');
    expect(await send(app, forged)).toBe(401);
    expect(markPaid).not.toHaveBeenCalled();
    expect([await send(app), await send(app), await send(app, forged)]).toEqual([201, 201, 401]);
    expect(markPaid.mock.calls).toEqual([['7']]);
  });
});

it.each([
  ['completes does not run again', () => undefined, 410, 1],
  ['fails runs again', () => Promise.reject(new NotFoundException()), 201, 2],
])('a method that outlasts a timeout and then %s', async (_, end, status, runs) => {
  const gate = new Gate();
  const timeout = from(gate.reached).pipe(mergeMap(() => throwError(() => new Error('timeout'))));
  const one = await startReference({ intercept: (_context, next) => race(next.handle(), timeout) });
  const other = await startReference();
  markPaid.mockImplementationOnce(() => gate.pass().then(end));
  expect(await deliver(one)).toBe(500);
  gate.open();
  expect(await deliver(other)).toBe(status);
  expect(markPaid).toHaveBeenCalledTimes(runs);
});

it('a service method runs once, and is replayed, although an interceptor has failed after it', async () => {
  @Injectable()
  class Payments {
    @Idempotent('webhook:<id>')
    async receive(id: string) {
      await markPaid(id);
    }
  }
  @Controller('webhooks')
  class Webhooks {
    constructor(private readonly payments: Payments) {}

    @Post('payments')
    receive(@Headers('webhook-id') id: string) {
      return this.payments.receive(id);
    }
  }
  const audit = jest.fn<() => Promise<void>>().mockResolvedValue().mockRejectedValueOnce(new Error('no audit log'));
  const app = await listen({ controllers: [Webhooks], providers: [Payments] }, [
    { intercept: (_context, next) => next.handle().pipe(mergeMap(() => audit())) },
  ]);
  expect([await deliver(app), await deliver(app)]).toEqual([500, 201]);
  expect(markPaid.mock.calls).toEqual([[id]]);
});

// Runs the first examples of the guides whose effect needs requests, a queue or a table. examples.spec.ts starts the
// others.
import { afterAll, afterEach, beforeAll, expect, it } from '@jest/globals';
import { getQueueToken } from '@nestjs/bullmq';
import * as common from '@nestjs/common';
import type { ExecutionContext, INestApplication, Type } from '@nestjs/common';
import { APP_GUARD } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import type { Queue } from 'bullmq';
import { DistributedLock, lockKey, LockService } from 'nestjs-distributed-lock';
import { IdempotencyService } from 'nestjs-distributed-lock/idempotency';
import { postgresSchema } from 'nestjs-distributed-lock/postgres';
import { onceInTransaction } from 'nestjs-distributed-lock/transaction';
import request from 'supertest';
import { DataSource } from 'typeorm';
import { classesOf, examples, exampleWith, runnable, type Example } from '../../support/documentation.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { sharedPostgres } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { lockModule } from '../../support/nest/application.js';
import { until } from '../../support/time.js';

const cleanUps: (() => unknown)[] = [];
const apps: INestApplication[] = [];
let redis: RedisServer;
let dataSource: DataSource;

beforeAll(async () => {
  redis = await RedisServer.start();
  cleanUps.push(() => redis.stop());
  const { url, stop } = await sharedPostgres();
  cleanUps.push(stop);
  dataSource = await new DataSource({
    type: 'postgres',
    url,
    extra: { options: '-c search_path=guides' },
  }).initialize();
  cleanUps.push(() => dataSource.destroy());
  await dataSource.query('DROP SCHEMA IF EXISTS guides CASCADE; CREATE SCHEMA guides');
  for (const statement of postgresSchema({ feature: 'once' })) await dataSource.query(statement);
}, 90_000);
afterEach(() => Promise.all(apps.splice(0).map((app) => app.close())));
afterAll(async () => {
  for (const cleanUp of cleanUps.reverse()) await cleanUp();
});

/** Returns the first example of a guide that contains `text`. */
/** Returns the classes of such an example. It gets nothing but its own imports. */
function load(guide: string, text = ''): Promise<Record<string, Type>> {
  const example = exampleWith(text, `docs/guides/${guide}.md`);
  const code = example.code.replaceAll('redis://localhost:6379', redis.url);
  return classesOf({ ...example, code });
}

async function start(root: Type | common.DynamicModule): Promise<INestApplication> {
  const database = {
    module: class {},
    global: true,
    providers: [{ provide: DataSource, useValue: dataSource }],
    exports: [DataSource],
  };
  const module = await Test.createTestingModule({ imports: [database, root] })
    .setLogger(silent)
    .compile();
  const app = module.createNestApplication();
  apps.push(app);
  await app.listen(0, '127.0.0.1');
  return app;
}

const startGuide = async (guide: string, text?: string) => start((await load(guide, text)).AppModule!);
const post = (app: INestApplication, path: string) => request(app.getHttpServer()).post(path);

class SignatureGuard {
  canActivate = (context: ExecutionContext) => context.switchToHttp().getRequest().headers.signature === 'valid';
}

/** Serves an example that is the handler of `POST /payments`, and returns a function that sends it a notice. */
async function startCallback(example: Example) {
  const scope = { ...common, DistributedLock, lockKey, onceInTransaction, SignatureGuard };
  const Payments = runnable(example, scope) as Type;
  common.Controller()(Payments);
  const app = await start({ module: class {}, imports: [lockModule()], controllers: [Payments] });
  Object.assign(app.get(Payments), { dataSource });
  return (notice: object, signature = 'valid') => post(app, '/payments').set('signature', signature).send(notice);
}

/** Starts the first example of the idempotency guide, for the user in a header. */
async function startAuthenticated(controllers: Type[] = []): Promise<INestApplication> {
  const { AppModule } = await load('idempotency');
  const authentication = {
    canActivate(context: ExecutionContext) {
      const incoming = context.switchToHttp().getRequest();
      incoming.user = { id: incoming.headers.user ?? 'ann' };
      return true;
    },
  };
  const providers = [{ provide: APP_GUARD, useValue: authentication }];
  return start({ module: class {}, imports: [AppModule!], controllers, providers });
}

it('idempotency.md: another instance replays the refund of an order, but not for another order or user', async () => {
  const [one, other] = [await startAuthenticated(), await startAuthenticated()];
  const { body } = await post(one, '/orders/7/refund').expect(201);
  await post(other, '/orders/7/refund').expect(201, body).expect('Idempotent-Replayed', 'true');
  await post(other, '/orders/7/refund').set('user', 'bob').expect(422);
  expect((await post(other, '/orders/8/refund').expect(201)).body.refundId).not.toBe(body.refundId);
});

it('idempotency.md: no other spelling of an ID gets a second refund', async () => {
  const app = await startAuthenticated();
  const { body } = await post(app, '/orders/9/refund').expect(201);
  for (const id of ['09', '009']) await post(app, `/orders/${id}/refund`).expect(201, body);
  for (const id of ['+9', '9%20', '9.0', '0x9']) await post(app, `/orders/${id}/refund`).expect(400);
});

it("idempotency.md: a client's key is replayed for its own user and body only", async () => {
  const { OrdersController } = await classesOf(exampleWith('Idempotency-Key', 'docs/reference/idempotency.md'));
  const app = await startAuthenticated([OrdersController!]);
  const [head, sent] = examples('http')[0]!.code.split('\n\n') as [string, string];
  const [target, ...fields] = head.split('\n');
  const headers = Object.fromEntries(fields.map((field) => field.split(': ')));
  const order = (user: string, body = sent) =>
    post(app, target!.replace('POST ', '')).set(headers).set('user', user).send(body);

  const { body } = await order('ann').expect(201);
  await order('ann').expect(201, body).expect('Idempotent-Replayed', 'true');
  expect((await order('bob').expect(201)).body.id).not.toBe(body.id);
  await order('ann', '{"sku":"tea"}').expect(422, /This idempotency key was already used with a different request/);
  await order('ann').unset('Idempotency-Key').expect(400);
});

it('idempotency.md: two instances share the records in the database of an injected DataSource', async () => {
  const [one, other] = [
    await startGuide('idempotency', '[DataSource]'),
    await startGuide('idempotency', '[DataSource]'),
  ];
  expect(await one.get(IdempotencyService).run('refund:7', async () => 'first')).toBe('first');
  expect(await other.get(IdempotencyService).run('refund:7', async () => 'second')).toBe('first');
  expect(await dataSource.query('SELECT 1 FROM guides.idempotency_record')).toHaveLength(1);
});

it('idempotency.md: a payment that arrives before its order is applied when it is redelivered', async () => {
  await dataSource.query('CREATE TABLE orders (id int, paid boolean)');
  const notify = await startCallback(exampleWith('SET paid', 'docs/guides/idempotency.md'));
  await notify({ orderId: 7 }).expect(404);
  await dataSource.query('INSERT INTO orders VALUES (7, false)');
  await notify({ orderId: 7 }, 'forged').expect(403);
  await Promise.all([7, '7', '007'].map((orderId) => notify({ orderId }).expect(201)));
  expect(await dataSource.query("SELECT FROM distributed_lock_once WHERE key LIKE 'payment:%'")).toHaveLength(1);
  expect(await dataSource.query('SELECT paid FROM orders')).toEqual([{ paid: true }]);
});

it.each(['docs/concepts/three-layers.md', 'docs/zh/three-layers.md'])(
  '%s: a forged notice does not use up the ID of the real one',
  async (page) => {
    await dataSource.query('DROP TABLE IF EXISTS shipment; CREATE TABLE shipment (order_id int UNIQUE)');
    const notify = await startCallback(examples('ts').find(({ file }) => file === page)!);
    await notify({ id: page, orderId: 1 }, 'forged').expect(403);
    await notify({ id: page, orderId: 7 }).expect(201);
    expect(await dataSource.query('SELECT order_id FROM shipment')).toEqual([{ order_id: 7 }]);
  },
);

it('migrating.md: the decorator and withLock() lock the same key', async () => {
  const { AppModule, OrderService } = await load('migrating');
  const app = await start(AppModule!);
  const keys: string[] = [];
  app.get(LockService).on('acquired', ({ key }) => void keys.push(key));
  await app.get(OrderService!).pay('7');
  await app.get(OrderService!).cancel('7');
  expect(keys).toEqual(['order:7', 'order:7']);
});

it('nest.md: the route responds', async () => {
  await post(await startGuide('nest'), '/orders/7/pay').expect(201, { paid: 7 });
});

it('nest.md: the decorated services and the injected LockService lock the same key', async () => {
  const { OrdersService } = await load('nest', 'class OrdersService');
  const { RefundsService } = await load('nest', 'class RefundsService');
  const app = await start({ module: class {}, imports: [lockModule()], providers: [OrdersService!, RefundsService!] });
  const keys: string[] = [];
  app.get(LockService).on('acquired', ({ key }) => void keys.push(key));
  await app.get(OrdersService!).pay(7);
  await app.get(OrdersService!).cancel({ orderId: 7 });
  expect(await app.get(RefundsService!).refund('p1')).toEqual({ refunded: 7 });
  expect(keys).toEqual(['order:7', 'order:7', 'order:7']);
});

it('detach.md: the key stays locked until the worker has run', async () => {
  const app = await startGuide('detach');
  const queue = app.get<Queue>(getQueueToken('exports'));
  await queue.pause();
  await post(app, '/exports/7').expect(201);
  await post(app, '/exports/7').expect(423);
  await post(app, '/exports/007').expect(423);
  await queue.resume();
  await until(async () => (await queue.getCompletedCount()) === 1);
  expect(await app.get(LockService).list({ prefix: 'export:' })).toEqual([]);
});

it('detach.md: a redelivered job waits for the lock of its first attempt, and completes', async () => {
  const app = await startGuide('detach');
  const locks = app.get(LockService);
  const queue = app.get<Queue<{ handle: string }>>(getQueueToken('exports'));
  await queue.pause();
  await post(app, '/exports/8').expect(201);
  const job = (await queue.getWaiting())[0]!;
  const crashed = await locks.resume(job.data.handle);
  await crashed.detach('10m');
  await expect(locks.resume(job.data.handle)).rejects.toMatchObject({ code: 'LOCK_LOST' });

  await queue.resume();
  await until(async () => (await locks.inspect('export:8'))?.waiters === 1);
  await locks.forceRelease('export:8');
  await until(() => job.isCompleted());
  expect(await locks.inspect('export:8')).toBeUndefined();
});

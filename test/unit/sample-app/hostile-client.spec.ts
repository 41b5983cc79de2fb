import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import { ValidationPipe, type INestApplication } from '@nestjs/common';
import { ConfigModule } from '@nestjs/config';
import { Test } from '@nestjs/testing';
import { createHmac, randomUUID } from 'node:crypto';
import request from 'supertest';
import { Database } from '../../../sample-app/src/database/database.js';
import { validateEnvironment } from '../../../sample-app/src/environment.js';
import { FlashSaleModule } from '../../../sample-app/src/flash-sale/flash-sale.module.js';
import { PaymentCallbackModule } from '../../../sample-app/src/payment-callback/payment-callback.module.js';
import { PointsModule } from '../../../sample-app/src/points/points.module.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { lockModule } from '../../support/nest/application.js';

const SECRET = 'secret';

let app: INestApplication;

beforeEach(async () => {
  const config = ConfigModule.forRoot({
    isGlobal: true,
    ignoreEnvFile: true,
    load: [() => ({ PAYMENT_SECRET: SECRET })],
  });
  const module = await Test.createTestingModule({
    imports: [config, lockModule(), FlashSaleModule, PaymentCallbackModule, PointsModule],
  })
    .overrideProvider(Database)
    .useValue(new Database(':memory:'))
    .setLogger(silent)
    .compile();
  app = module.createNestApplication({ rawBody: true }).useGlobalPipes(new ValidationPipe({ whitelist: true }));
  await app.listen(0, '127.0.0.1');
});
afterEach(async () => {
  jest.restoreAllMocks();
  await app.close();
});

const post = (path: string) => request(app.getHttpServer()).post(path);

it('a forged notice does not keep the real one with its id from shipping', async () => {
  const [real, forged] = [JSON.stringify({ id: 'n', orderId: '7' }), JSON.stringify({ id: 'n', orderId: 'other' })];
  const sign = (body: string, secret = SECRET) => createHmac('sha256', secret).update(body).digest('hex');
  const notify = (body: string, signature: string) =>
    post('/payment-callback').type('json').set('x-signature', signature).send(body);
  for (const signature of ['', 'zz', sign(forged, 'guess'), sign(real)]) await notify(forged, signature).expect(403);
  await post('/payment-callback').expect(403);
  await notify(real, sign(real)).expect(200, { outcome: 'shipped' });
});

it('the public default of the secret is not used in production', () => {
  jest.replaceProperty(process, 'env', { NODE_ENV: 'production' });
  expect(() => validateEnvironment({})).toThrow('PAYMENT_SECRET should not be empty');
});

it.each([
  ['book', ['book'], 2],
  ['ticket', ['ticket', 'ticket%2F0', '%25'], 100],
])('buyers of a %s who mix the strategies get no more than the stock loses', async (item, spellings, stock) => {
  const paths = spellings.flatMap((name) =>
    ['lock', 'update', 'buckets'].map((route) => `/flash-sale/${name}/${route}`),
  );
  const responses = await Promise.all(
    [...paths, ...paths, ...paths].map((path) => post(path).send({ id: randomUUID() })),
  );
  const sold = responses.filter(({ status }) => status === 201).length;
  // Three of the requests use the item's own strategy.
  expect(sold).toBe(Math.min(3, stock));
  await request(app.getHttpServer())
    .get(`/flash-sale/${item}`)
    .expect({ stock: stock - sold });
});

it('a name that cannot be a key is the fault of the client, not an internal error', async () => {
  const long = 'k'.repeat(3_000);
  await post(`/points/settlements/${long}`).expect(400);
  await post('/points/transfers').send({ id: '1', from: '\ud800', to: 'bob', points: 1 }).expect(400);
  await post(`/flash-sale/${long}/lock`).send({ id: randomUUID() }).expect(404);
});

import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { decorate } from '../support/decorate.mjs';
import { importLibrary } from '../support/import-library.mjs';
import { RETAIN } from './peers/settings.mjs';

const { header, IdempotencyModule, Idempotent } = await importLibrary('/idempotency');
const { redisRecords } = await importLibrary('/redis');

/** The benchmark's Redis keeps nothing on disk, for the peer either. */
export const nestModule = ({ redisUrl }) =>
  IdempotencyModule.forRoot({
    records: redisRecords({ url: redisUrl, prefix: 'bench-records', allowDataLoss: true }),
    retain: `${RETAIN}ms`,
  });

export const idempotentDecorator = () => Idempotent(header('Idempotency-Key', { scope: 'global' }));

export default async function (context) {
  class Orders {
    async create(id, payload, body) {
      return body();
    }
  }
  decorate(Orders, 'create', Idempotent('order:<id>', { fingerprint: (id, payload) => payload }));
  class App {}
  Module({ imports: [nestModule(context)], providers: [Orders] })(App);
  const app = await NestFactory.createApplicationContext(App, { logger: ['error', 'warn'], abortOnError: false });
  const orders = app.get(Orders);
  return { runOnce: (key, payload, body) => orders.create(key, payload, body), close: () => app.close() };
}

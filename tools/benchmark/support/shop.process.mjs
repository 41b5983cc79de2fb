// A Nest application on a free port: `node shop.process.mjs <express | fastify> [redis URL, postgres URL]`. It sends its address. Without URLs it has no
// LockModule.
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { LockModule } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import { redisStore } from 'nestjs-distributed-lock/redis';
import pg from 'pg';
import 'reflect-metadata';
import { bareRedis } from '../contestants/bare-redis.mjs';
import { bare, database, PlainShop, Shop } from './shop.mjs';

const [platform, redisUrl, postgresUrl] = process.argv.slice(2);

class App {}
if (redisUrl === undefined) {
  Module({ controllers: [PlainShop] })(App);
} else {
  const stores = { memory: memoryStore(), redis: redisStore({ url: redisUrl, prefix: 'shop' }) };
  bare.withLock = (await bareRedis({ redisUrl })).withLock;
  database.pool = new pg.Pool({ connectionString: postgresUrl });
  await database.pool.query('CREATE TABLE IF NOT EXISTS bench_orders (id text PRIMARY KEY, paid_at timestamptz)');
  Module({ imports: [LockModule.forRoot({ stores, defaultStore: 'redis' })], controllers: [Shop] })(App);
}
const adapter = platform === 'fastify' ? new FastifyAdapter() : new ExpressAdapter();
const app = await NestFactory.create(App, adapter, { logger: ['error', 'warn'] });
await app.listen(0, '127.0.0.1');
process.once('disconnect', () => process.exit());
process.send(`http://127.0.0.1:${app.getHttpServer().address().port}`);

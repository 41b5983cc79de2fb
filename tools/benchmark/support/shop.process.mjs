// A Nest application on a free port: `node shop.process.mjs <express | fastify> <without | idle | locking> <redis URL>
// <postgres URL>`. It sends its address, and replies to every message with its CPU usage.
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
import { shopController } from './shop.mjs';

const [platform, kind, redisUrl, postgresUrl] = process.argv.slice(2);
const locked = kind !== 'without';

const pool = new pg.Pool({ connectionString: postgresUrl });
// In one process only: concurrent CREATE TABLE statements can conflict.
if (!locked) await pool.query('CREATE TABLE IF NOT EXISTS bench_orders (id text PRIMARY KEY, paid_at timestamptz)');
const withBareLock = locked ? undefined : (await bareRedis({ redisUrl })).withLock;
const stores = () => ({ memory: memoryStore(), redis: redisStore({ url: redisUrl, prefix: 'shop' }) });

class App {}
Module({
  imports: locked ? [LockModule.forRoot({ stores: stores(), defaultStore: 'redis' })] : [],
  controllers: [shopController({ locked, withBareLock, pool })],
})(App);
const adapter = platform === 'fastify' ? new FastifyAdapter() : new ExpressAdapter();
const app = await NestFactory.create(App, adapter, { logger: ['error', 'warn'] });
await app.listen(0, '127.0.0.1');
process.on('message', () => process.send(process.cpuUsage()));
process.once('disconnect', () => process.exit());
process.send(`http://127.0.0.1:${app.getHttpServer().address().port}`);
